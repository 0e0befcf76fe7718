"""Runs the same etcdctl commands against two servers, and compares the output.

Only values that cannot be equal are masked. These are the endpoint's port, random lease IDs and the keys that contain
them, times, file sizes, and the memory address in etcdctl's error log. Revisions, indexes, cluster and member IDs,
hashes, messages and the order of the output are compared as printed.
"""

from __future__ import annotations

import os
import re
import signal
import subprocess
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from typing import TypeVar

from tests.servers import Server, etcdctl
from tests.upstream_tools import TOOLS_DIRECTORY

T = TypeVar("T")

MASKS: list[tuple[re.Pattern[str], str]] = [
    (re.compile(r'"ts":"[^"]+"'), '"ts":"TIME"'),
    (re.compile(r"etcd-endpoints://0x[0-9a-f]+/"), "etcd-endpoints://ADDRESS/"),
    (re.compile(r"LocalAddr: '[\d.:]+'"), "LocalAddr: 'ADDRESS'"),
    (re.compile(r"took = [\d.]+[µm]?s"), "took = TIME"),
    (re.compile(r'"took":"[\d.]+[µm]?s"'), '"took":"TIME"'),
    (re.compile(r"took [\d.]+[µm]?s"), "took TIME"),
    (re.compile(r"remaining\(\d+s\)"), "remaining(TIME)"),
    (re.compile(r'"ttl":\d+'), '"ttl":TIME'),
    # dbSize and dbSizeInUse count bbolt pages in etcd, but pyetcd has no bbolt file.
    (re.compile(r'"dbSize(InUse)?":\d+'), r'"dbSize\1":SIZE'),
    (re.compile(r'"DBSize(InUse)?" : \d+'), r'"DBSize\1" : SIZE'),
    (re.compile(r"\b\d+(\.\d+)? [kMG]?B\b"), "SIZE"),
    (re.compile(r"\b\d+%"), "SHARE"),
    # The key of a lock or an election ends with the lease ID.
    (re.compile(r"(?<=/)[0-9a-f]{14,16}\b"), "LEASE"),
]


@dataclass
class Output:
    """The result of one etcdctl command. Two results can be compared directly."""

    status: int
    stdout: str
    stderr: str


@dataclass
class Side:
    """One of the two servers, and the IDs of its leases by the names that the test uses."""

    server: Server
    leases: dict[str, str] = field(default_factory=dict)

    def run(self, *arguments: str, stdin: str | None = None) -> Output:
        done = etcdctl(self.server.endpoint, *map(self.fill, arguments), stdin=stdin)
        # Decoding with escapes keeps binary output (-w protobuf) comparable byte by byte.
        out, err = (text.decode("utf-8", "backslashreplace") for text in (done.stdout, done.stderr))
        return Output(done.returncode, out, err)

    def fill(self, argument: str) -> str:
        """Replace each ``{name}`` in the argument with this server's lease ID of that name."""
        for name, lease in self.leases.items():
            argument = argument.replace("{" + name + "}", lease)
        return argument

    def mask(self, text: str) -> str:
        text = text.replace(self.server.endpoint, "ENDPOINT")
        for name, lease in self.leases.items():
            text = re.sub(rf"\b{lease}\b|\b{int(lease, 16)}\b", f"LEASE-{name}", text)
        for pattern, replacement in MASKS:
            text = pattern.sub(replacement, text)
        # etcd stores the keys of a lease in a map, and lists them in random order.
        text = re.sub(r"(?<=attached keys\(\[)[^\]]*", lambda keys: " ".join(sorted(keys[0].split())), text)
        # Masking changes the width of a table cell, so collapse the padding and the borders.
        return re.sub(r" {2,}", " ", re.sub(r"-{3,}", "---", text))

    def masked(self, output: Output) -> Output:
        return Output(output.status, self.mask(output.stdout), self.mask(output.stderr))


class Pair:
    """The two servers, which receive the same commands in the same order."""

    def __init__(self, official: Server, ours: Server) -> None:
        self.sides = (Side(official), Side(ours))

    def same(self, *arguments: str, stdin: str | None = None, status: int = 0) -> str:
        """Run a command on both servers, and return etcd's masked output.

        The outputs must be equal, and the exit status must be ``status``.
        """
        expected, got = self.both(lambda side: side.masked(side.run(*arguments, stdin=stdin)))
        assert got == expected, f"etcdctl {' '.join(arguments)}"
        assert expected.status == status, expected
        return expected.stdout + expected.stderr

    def grant(self, name: str, ttl: int) -> None:
        """Grant a lease on both servers, and store the IDs under ``name``."""

        def granted(side: Side) -> str:
            text = side.run("lease", "grant", str(ttl)).stdout
            found = re.match(r"lease ([0-9a-f]+) granted", text)
            assert found, text
            side.leases[name] = found.group(1)
            return side.mask(text)

        expected, got = self.both(granted)
        assert got == expected

    def both(self, ask: Callable[[Side], T]) -> tuple[T, T]:
        """Call ``ask`` for both servers concurrently. Return the result for etcd and the result for pyetcd."""
        with ThreadPoolExecutor(2) as pool:
            official, ours = pool.map(ask, self.sides)
        return official, ours


class Background:
    """An etcdctl command that runs until it is stopped, such as watch, lock, elect or keep-alive."""

    def __init__(self, side: Side, *arguments: str) -> None:
        self.side = side
        self.lines: list[str] = []
        self._arrived = threading.Condition()
        self.process = subprocess.Popen(
            [str(TOOLS_DIRECTORY / "etcdctl"), f"--endpoints={side.server.endpoint}", *map(side.fill, arguments)],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            env={"PATH": os.environ.get("PATH", "")},
        )
        self._reader = threading.Thread(target=self._read, daemon=True)
        self._reader.start()

    def _read(self) -> None:
        assert self.process.stdout is not None
        for line in self.process.stdout:
            with self._arrived:
                self.lines.append(self.side.mask(line.decode("utf-8", "backslashreplace")))
                self._arrived.notify_all()

    def wait_for(self, count: int, timeout: float = 120) -> list[str]:
        """Wait for the first ``count`` lines, and return them."""
        with self._arrived:
            self._arrived.wait_for(lambda: len(self.lines) >= count, timeout)
            return self.lines[:count]

    def stop(self) -> tuple[int, list[str]]:
        """Interrupt the command as Ctrl-C would. Return the exit status and all output lines."""
        self.process.send_signal(signal.SIGINT)
        try:
            status = self.process.wait(120)
        finally:
            self.process.kill()
        self._reader.join(10)
        return status, self.lines

    def __enter__(self) -> Background:
        return self

    def __exit__(self, *raised: object) -> None:
        if self.process.poll() is None:
            self.process.kill()
            self.process.wait()
