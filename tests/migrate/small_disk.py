"""A file system of its own that a test can fill: only root may mount one."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest


class SmallDisk:
    """A file system that is mounted at ``path`` until ``close``.  The test is skipped if the user may not mount one.

    With ``or_folder`` it is an ordinary folder there, and only who wants it full skips.
    """

    def __init__(self, path: Path, megabytes: int, *, or_folder: bool = False) -> None:
        self.path = path
        path.mkdir()
        command = ["mount", "-t", "tmpfs", "-o", f"size={megabytes}m", "tmpfs", str(path)]
        try:
            done = subprocess.run(command, capture_output=True, text=True)
            self.reason = done.stderr.strip() if done.returncode else ""
        except FileNotFoundError:
            self.reason = "there is no command mount"
        if not or_folder:
            self.need()

    @property
    def is_small(self) -> bool:
        return not self.reason

    def need(self) -> None:
        if self.reason:
            is_required = os.geteuid() == 0 and os.environ.get("PYETCD_REQUIRE_TOOLS") == "1"
            (pytest.fail if is_required else pytest.skip)(f"no file system to fill: {self.reason}")

    def fill(self) -> None:
        """To the last byte."""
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
