"""A small file system that a test can fill. Mounting it requires root."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest


class SmallDisk:
    """A file system that is mounted at ``path`` until ``close`` is called.

    The test is skipped if mounting is not permitted. With ``or_folder``, an ordinary directory is used instead, and
    only a test that needs a full disk is skipped.
    """

    def __init__(self, path: Path, megabytes: int, *, or_folder: bool = False) -> None:
        self.path = path
        path.mkdir()
        command = ["mount", "-t", "tmpfs", "-o", f"size={megabytes}m", "tmpfs", str(path)]
        try:
            done = subprocess.run(command, capture_output=True, text=True)
            self.reason = done.stderr.strip() if done.returncode else ""
        except FileNotFoundError:
            self.reason = "the mount command was not found"
        if not or_folder:
            self.need()

    @property
    def is_small(self) -> bool:
        return not self.reason

    def need(self) -> None:
        if self.reason:
            is_required = os.geteuid() == 0 and os.environ.get("PYETCD_REQUIRE_TOOLS") == "1"
            (pytest.fail if is_required else pytest.skip)(f"cannot mount a small file system: {self.reason}")

    def fill(self) -> None:
        """Fill the file system completely."""
        with suppress(OSError), open(self.path / "filling", "ab", buffering=0) as file:
            while True:
                file.write(bytes(4096))

    def free(self) -> None:
        (self.path / "filling").unlink()

    @contextmanager
    def full(self) -> Iterator[None]:
        self.need()
        self.fill()
        try:
            yield
        finally:
            self.free()

    def close(self) -> None:
        if self.is_small:
            subprocess.run(["umount", "--lazy", str(self.path)], check=True)
