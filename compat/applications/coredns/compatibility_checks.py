"""Write DNS records to the keys that the CoreDNS etcd plugin reads, and resolve their names through CoreDNS.

usage: compatibility_checks.py COREDNS
"""

from __future__ import annotations

import base64
import json
import os
import socket
import struct
import subprocess
import sys
import time
import urllib.error
import urllib.request
from pathlib import Path
from typing import Any

ENDPOINT, FOLDER = os.environ["COMPAT_ENDPOINT"], Path(os.environ["COMPAT_FOLDER"])
TYPES = {"A": 1, "PTR": 12, "TXT": 16, "AAAA": 28, "SRV": 33}
WAIT_SECONDS = 20.0


def call(path: str, body: dict[str, Any]) -> Any:
    request = urllib.request.Request(f"http://{ENDPOINT}/v3/{path}", json.dumps(body).encode())
    with urllib.request.urlopen(request, timeout=10) as response:
        return json.load(response)


def b64(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def put(name: str, record: dict[str, Any], lease: str = "0") -> None:
    """Write a DNS record. SkyDNS keys have the labels in reverse order, so a.example is /skydns/example/a."""
    call("kv/put", {"key": b64(f"/skydns/{name}"), "value": b64(json.dumps(record)), "lease": lease})


class Resolver:
    """A minimal DNS client that sends one UDP packet per query."""

    def __init__(self, port: int) -> None:
        self.socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self.socket.settimeout(5)
        self.socket.connect(("127.0.0.1", port))

    def query(self, name: str, kind: str) -> list[str]:
        labels = b"".join(bytes([len(label)]) + label.encode() for label in name.split(".")) + b"\0"
        question = struct.pack(">HHHHHH", 7, 0x0100, 1, 0, 0, 0) + labels + struct.pack(">HH", TYPES[kind], 1)
        self.socket.send(question)
        packet = self.socket.recv(4096)
        code, count = packet[3] & 15, struct.unpack(">H", packet[6:8])[0]
        return sorted(parse_answers(packet, len(question), count)) if code == 0 else [f"code {code}"]


def parse_answers(packet: bytes, offset: int, count: int) -> list[str]:
    found = []
    for _ in range(count):
        _, offset = name_at(packet, offset)
        kind, _, ttl, size = struct.unpack(">HHIH", packet[offset : offset + 10])
        found.append(f"{record(packet, offset + 10, kind, size)} ttl {ttl}")
        offset += 10 + size
    return found


def record(packet: bytes, offset: int, kind: int, size: int) -> str:
    data = packet[offset : offset + size]
    if kind == TYPES["A"]:
        return socket.inet_ntop(socket.AF_INET, data)
    if kind == TYPES["AAAA"]:
        return socket.inet_ntop(socket.AF_INET6, data)
    if kind == TYPES["TXT"]:
        return repr(data[1:])
    if kind == TYPES["SRV"]:
        priority, weight, port = struct.unpack(">HHH", data[:6])
        return f"{priority} {weight} {port} {name_at(packet, offset + 6)[0]}"
    return name_at(packet, offset)[0]


def name_at(packet: bytes, offset: int) -> tuple[str, int]:
    """Decode a DNS name, following compression pointers. Return the name and the offset after it."""
    labels, end = [], 0
    while packet[offset]:
        if packet[offset] >= 0xC0:
            end = end or offset + 2
            offset = struct.unpack(">H", packet[offset : offset + 2])[0] & 0x3FFF
        else:
            labels.append(packet[offset + 1 : offset + 1 + packet[offset]].decode())
            offset += 1 + packet[offset]
    return ".".join(labels) + ".", end or offset + 1


def poll_query(resolver: Resolver, name: str, kind: str, should_resolve: bool) -> list[str]:
    """Repeat a DNS query until ``name`` resolves, or until it stops resolving if ``should_resolve`` is false.

    ``kind`` is the DNS record type. The function gives up after WAIT_SECONDS. It returns the answer to the last query.
    """
    end = time.monotonic() + WAIT_SECONDS
    while True:
        try:
            found = resolver.query(name, kind)
        except OSError:
            found = ["code none"]
        there = bool(found) and not found[0].startswith("code")
        if there == should_resolve or time.monotonic() > end:
            return found
        time.sleep(0.1)


def report(feature: str, *values: object) -> None:
    print(f"{feature}: {' '.join(map(str, values))}", flush=True)


def records(resolver: Resolver) -> None:
    put("example/web/a", {"host": "10.0.0.1"})
    put("example/web/b", {"host": "10.0.0.2", "ttl": 60})
    put("example/six", {"host": "2001:db8::1"})
    report("address", poll_query(resolver, "web.example", "A", True), resolver.query("a.web.example", "A"))
    report("address", resolver.query("six.example", "AAAA"), resolver.query("nothing.example", "A"))
    put("example/api/x1", {"host": "web.example", "port": 8080, "priority": 10, "weight": 5})
    report("service", resolver.query("api.example", "SRV"))
    put("example/info", {"text": "some text"})
    report("text", resolver.query("info.example", "TXT"))
    put("arpa/in-addr/10/0/0/1", {"host": "a.web.example"})
    report("reverse", resolver.query("1.0.0.10.in-addr.arpa", "PTR"))


def changes(resolver: Resolver) -> None:
    put("example/web/a", {"host": "10.0.0.9"})
    report("change", resolver.query("web.example", "A"))
    call("kv/deleterange", {"key": b64("/skydns/example/web/"), "range_end": b64("/skydns/example/web0")})
    report("change", poll_query(resolver, "web.example", "A", False))
    lease = call("lease/grant", {"TTL": 2})["ID"]
    put("example/short", {"host": "10.0.0.3"}, lease)
    report("lease", [found.partition(" ttl")[0] for found in resolver.query("short.example", "A")])
    report("lease", "expired", poll_query(resolver, "short.example", "A", False))


def reconnect(resolver: Resolver) -> None:
    put("example/kept", {"host": "10.0.0.4"})
    print("!restart", flush=True)
    sys.stdin.readline()
    report("reconnect", poll_query(resolver, "kept.example", "A", True))


def main() -> None:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        probe.bind(("127.0.0.1", 0))
        port = probe.getsockname()[1]
    corefile = FOLDER / "Corefile"
    plugin = f"etcd example in-addr.arpa {{\n  path /skydns\n  endpoint http://{ENDPOINT}\n }}"
    corefile.write_text(f". {{\n bind 127.0.0.1\n {plugin}\n errors\n}}\n")
    with (FOLDER / "coredns.log").open("wb") as log:
        coredns = subprocess.Popen(
            [sys.argv[1], "-conf", corefile, "-dns.port", str(port)], stdout=log, stderr=log, stdin=subprocess.DEVNULL
        )
    try:
        resolver = Resolver(port)
        for part in (records, changes, reconnect):
            part(resolver)
    finally:
        coredns.kill()
        print((FOLDER / "coredns.log").read_text()[-2000:], file=sys.stderr)


if __name__ == "__main__":
    main()
