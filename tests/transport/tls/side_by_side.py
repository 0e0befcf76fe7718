"""Runs etcd and pyetcd with the same TLS flags, so that tests can compare their responses to the same requests."""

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

from tests.servers import UPSTREAM_ETCD, Server, command_under_test, free_ports
from tests.upstream_tools import TOOLS_DIRECTORY, require_tool

Result = TypeVar("Result")

SIDES = {"official": UPSTREAM_ETCD, "ours": command_under_test()}
CURL_STREAM_RESET = 92
REJECTED = "rejected connection on client endpoint"
REJECTION_TIMEOUT = "5s"  # allows several connection attempts, even if the machine pauses
# These patterns match values that differ between two runs of the same server: ports, dates and IDs.
_MASKS = (
    (re.compile(r"127\.0\.0\.1:\d+"), "ADDRESS"),
    (re.compile(r"(?im)^date: .*$"), "date"),
    (re.compile(r"etcd-endpoints://0x[0-9a-f]+/"), "etcd-endpoints://ID/"),
    (re.compile(r'"ts":"[^"]*",?'), ""),
    (re.compile(r'"attempt":\d+'), '"attempt":N'),
)


def without_optional_spaces(response: str) -> str:
    """Remove the spaces that protobuf-go adds to JSON in some builds, and correct the content length."""
    head, separator, body = response.partition("\n\n")
    compact = body.replace(', "', ',"')
    removed = len(body) - len(compact)
    head = re.sub(r"(?i)(?<=content-length: )\d+", lambda length: str(int(length[0]) - removed), head)
    return head + separator + compact


def masked(text: str) -> str:
    for pattern, instead in _MASKS:
        text = pattern.sub(instead, text)
    return text


class TLSServer(Server):
    """A server whose flags are templates.

    {client}, {http}, {peer} and {metrics} are replaced with ports, and {folder} is replaced with the server's
    directory.
    """

    def __init__(self, side: str, folder: Path, *flags: str) -> None:
        super().__init__(SIDES[side], folder)
        self.side = side
        self.ports = {"client": self.client_port, "peer": self.peer_port}
        self.ports |= {name: next(free_ports) for name in ("http", "metrics")}
        self.flags = tuple(flag.format(folder=folder, **self.ports) for flag in flags)

    def lines(self, message: str, count: int = 1, who: str = "") -> list[dict[str, Any]]:
        """Wait for ``count`` log lines with this message about this client.

        Return the lines without their varying fields.

        A server may write a log line after the client has already received the response.
        """
        give_up = time.monotonic() + 60
        while True:
            found = [line for line in self._lines(message) if line.get("remote-addr", "").startswith(who)]
            if len(found) >= count or time.monotonic() > give_up:
                return found
            time.sleep(0.02)

    def _lines(self, message: str) -> list[dict[str, Any]]:
        found = []
        for line in self.log.read_text().split("\n")[:-1]:  # the last line may be incomplete
            fields = json.loads(line) if line.startswith("{") else {}
            if fields.get("msg") == message:
                found.append({key: value for key, value in fields.items() if key not in ("ts", "caller", "msg")})
        return found

    def etcdctl(self, url: str, *arguments: str, patience: str = "60s") -> subprocess.CompletedProcess[str]:
        """Run etcdctl with the timeout ``patience``. Use REJECTION_TIMEOUT for a client that is always rejected."""
        command = [str(TOOLS_DIRECTORY / "etcdctl"), f"--endpoints={url.format(**self.ports)}", "--dial-timeout=60s"]
        command += [f"--command-timeout={patience}"]
        return subprocess.run([*command, *arguments], capture_output=True, text=True, timeout=120, env={})

    def curl(self, url: str, *arguments: str) -> str:
        """Return the response headers and body with dates masked, or curl's error message.

        Go can respond before it has read the request body, and then resets the stream. A request to etcd is therefore
        repeated if curl was still sending and received only the reset.
        """
        command = ["curl", "-sS", "-i", "--max-time", "60", *arguments, url.format(**self.ports)]
        for _ in range(10):
            done = subprocess.run(command, capture_output=True, text=True, timeout=120, env={})
            if self.side == "ours" or done.returncode != CURL_STREAM_RESET:
                break
        return without_optional_spaces(masked(done.stdout + done.stderr).replace("\r\n", "\n"))

    def curl_until(self, wanted: str, url: str, *arguments: str) -> str:
        """Return the beginning of an endless response, up to ``wanted``."""
        command = ["curl", "-sS", "-i", "-N", "--max-time", "60", *arguments, url.format(**self.ports)]
        text = b""
        with subprocess.Popen(command, stdout=subprocess.PIPE, env={}) as running:
            assert running.stdout is not None
            while wanted.encode() not in text and (piece := os.read(running.stdout.fileno(), 65536)):
                text += piece
            running.kill()
        return text.decode()

    def rejected(self, url: str, *arguments: str) -> tuple[str, dict[str, Any]]:
        """Return curl's output for a rejected connection, and the server's log line about the same connection."""
        earlier = [line["remote-addr"] for line in self._lines(REJECTED)]
        heard = self.curl(url, *arguments, "--write-out", "(port %{local_port})")
        port = re.findall(r"\(port (\d+)\)", heard)[0]
        address = f"127.0.0.1:{port}"
        stale = earlier.count(address)  # The kernel can reuse the port of an earlier client.
        return heard.replace(port, "N"), self.lines(REJECTED, stale + 1, who=address)[stale]


def run_on_both(sides: Mapping[str, TLSServer], work: Callable[[TLSServer], Result]) -> dict[str, Result]:
    """Run ``work`` on both servers concurrently."""
    with ThreadPoolExecutor() as pool:
        waiting = {side: pool.submit(work, server) for side, server in sides.items()}
        return {side: future.result() for side, future in waiting.items()}


@contextmanager
def both(folder: Path, *flags: str) -> Iterator[Mapping[str, TLSServer]]:
    """Start both servers, and yield them."""
    require_tool("etcd")
    servers = {side: TLSServer(side, folder / side, *flags) for side in SIDES}
    try:
        run_on_both(servers, lambda server: server.start())
        yield servers
    finally:
        for server in servers.values():
            server.kill()
