"""Official etcd and ours with the same TLS flags, asked the same questions, for comparison of every answer."""

from __future__ import annotations

import json
import os
import re
import subprocess
import time
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Any, TypeVar

from tests.servers import OFFICIAL, Server, free_ports, our_command
from tests.upstream_tools import FOLDER, need

Result = TypeVar("Result")

SIDES = {"official": OFFICIAL, "ours": our_command()}
CURL_STREAM_RESET = 92
REJECTED = "rejected connection on client endpoint"
KNOCKS = "5s"  # several tries, also where a machine stands still in between
# What differs between two runs of the same server: ports, dates, identities.
_MASKS = (
    (re.compile(r"127\.0\.0\.1:\d+"), "ADDRESS"),
    (re.compile(r"(?im)^date: .*$"), "date"),
    (re.compile(r"etcd-endpoints://0x[0-9a-f]+/"), "etcd-endpoints://ID/"),
    (re.compile(r'"ts":"[^"]*",?'), ""),
    (re.compile(r'"attempt":\d+'), '"attempt":N'),
)


def masked(text: str) -> str:
    for pattern, instead in _MASKS:
        text = pattern.sub(instead, text)
    return text


class Secure(Server):
    """A server whose flags are templates: {client}, {http}, {peer}, {metrics} are ports, {folder} its folder."""

    def __init__(self, side: str, folder: Path, *flags: str) -> None:
        super().__init__(SIDES[side], folder)
        self.side = side
        self.ports = {"client": self.client_port, "peer": self.peer_port}
        self.ports |= {name: next(free_ports) for name in ("http", "metrics")}
        self.flags = tuple(flag.format(folder=folder, **self.ports) for flag in flags)

    def lines(self, message: str, count: int = 1, who: str = "") -> list[dict[str, Any]]:
        """Log lines with this message, of this client, without what always differs; ``count`` of them are waited for.

        A server logs beside its answers, not before them: what a client has seen may not be in the log yet.
        """
        give_up = time.monotonic() + 60
        while True:
            found = [line for line in self._lines(message) if line.get("remote-addr", "").startswith(who)]
            if len(found) >= count or time.monotonic() > give_up:
                return found
            time.sleep(0.02)

    def _lines(self, message: str) -> list[dict[str, Any]]:
        found = []
        for line in self.log.read_text().split("\n")[:-1]:  # the last one may be half written
            fields = json.loads(line) if line.startswith("{") else {}
            if fields.get("msg") == message:
                found.append({key: value for key, value in fields.items() if key not in ("ts", "caller", "msg")})
        return found

    def etcdctl(self, url: str, *arguments: str, patience: str = "60s") -> subprocess.CompletedProcess[str]:
        """``patience``: how long it tries; KNOCKS for who is never let in."""
        command = [str(FOLDER / "etcdctl"), f"--endpoints={url.format(**self.ports)}", "--dial-timeout=60s"]
        command += [f"--command-timeout={patience}"]
        return subprocess.run([*command, *arguments], capture_output=True, text=True, timeout=120, env={})

    def curl(self, url: str, *arguments: str) -> str:
        """Head and body, or what curl complains about; dates masked.

        Go answers a request with a body before it has read it, and then resets the stream: official etcd is asked
        again when curl was still sending and saw nothing but the reset.
        """
        command = ["curl", "-sS", "-i", "--max-time", "60", *arguments, url.format(**self.ports)]
        for _ in range(10):
            done = subprocess.run(command, capture_output=True, text=True, timeout=120, env={})
            if self.side == "ours" or done.returncode != CURL_STREAM_RESET:
                break
        return masked(done.stdout + done.stderr).replace("\r\n", "\n")

    def curl_until(self, wanted: str, url: str, *arguments: str) -> str:
        """The beginning of an answer without end, up to ``wanted``."""
        command = ["curl", "-sS", "-i", "-N", "--max-time", "60", *arguments, url.format(**self.ports)]
        text = b""
        with subprocess.Popen(command, stdout=subprocess.PIPE, env={}) as running:
            assert running.stdout is not None
            while wanted.encode() not in text and (piece := os.read(running.stdout.fileno(), 65536)):
                text += piece
            running.kill()
        return text.decode()

    def rejected(self, url: str, *arguments: str) -> tuple[str, dict[str, Any]]:
        """What curl heard when it was turned away, and the log line about it: of this very connection."""
        heard = self.curl(url, *arguments, "--write-out", "(port %{local_port})")
        port = re.findall(r"\(port (\d+)\)", heard)[0]
        return heard.replace(port, "N"), self.lines(REJECTED, who=f"127.0.0.1:{port}")[0]


def together(sides: Mapping[str, Secure], work: Callable[[Secure], Result]) -> dict[str, Result]:
    """The same on both sides at the same time."""
    with ThreadPoolExecutor() as pool:
        waiting = {side: pool.submit(work, server) for side, server in sides.items()}
        return {side: future.result() for side, future in waiting.items()}


@contextmanager
def both(folder: Path, *flags: str) -> Iterator[Mapping[str, Secure]]:
    """The two sides, started."""
    need("etcd")
    servers = {side: Secure(side, folder / side, *flags) for side in SIDES}
    try:
        together(servers, lambda server: server.start())
        yield servers
    finally:
        for server in servers.values():
            server.kill()
