"""Give each member a private disk that can be filled up. A PowerLossDisk can also simulate a power loss."""

from __future__ import annotations

import fcntl
import os
import struct
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from .system_commands import run

EXT4_SHUTDOWN = 0x8004587D
NO_LOG_FLUSH = 2  # discards all pending writes, including the file system's journal
CONGESTION = 32 << 20  # bytes
IMAGE_SIZE, MEMORY_SIZE = "4G", "1g"  # only the used part takes up space


class Disk:
    """An in-memory file system that is mounted in ``folder``.

    The constructor raises UnsupportedHost if the ``mount`` command fails or is not installed.
    """

    def __init__(self, folder: Path) -> None:
        self.path = folder / "disk"
        self.path.mkdir(parents=True, exist_ok=True)
        self._mount()

    def _mount(self) -> None:
        run("mount", "-t", "tmpfs", "-o", f"size={MEMORY_SIZE}", "tmpfs", str(self.path))

    @contextmanager
    def full(self) -> Iterator[None]:
        assert self.path.is_mount(), f"cannot fill {self.path}, because it is not a disk that this test has mounted"
        ballast = self.path / "ballast"
        try:
            _fill(ballast)
            yield
        finally:
            ballast.unlink(missing_ok=True)

    def close(self) -> None:
        subprocess.run(["umount", "--lazy", str(self.path)], capture_output=True)


class PowerLossDisk(Disk):
    """An ext4 file system in an image file in ``folder``. Only synced data survives a simulated power loss."""

    def __init__(self, folder: Path) -> None:
        folder.mkdir(parents=True, exist_ok=True)
        self._image = folder / "disk.img"
        run("truncate", "-s", IMAGE_SIZE, str(self._image))
        run("mkfs.ext4", "-q", "-F", "-m", "0", str(self._image))
        super().__init__(folder)

    def _mount(self) -> None:
        run("mount", "-o", "loop", str(self._image), str(self.path))

    def congest(self) -> None:
        """Start writing a large file to the disk, so that the member's next sync takes longer."""
        with (self.path / "congestion").open("wb", buffering=0) as file:
            file.write(bytes(CONGESTION))
            if sys.platform == "linux":
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)

    def cut_power(self) -> None:
        """Shut the file system down, so that no further writes reach the disk."""
        assert self.path.is_mount(), f"cannot shut down {self.path}, because it is not a disk that this test mounted"
        directory = os.open(self.path, os.O_RDONLY)
        try:
            fcntl.ioctl(directory, EXT4_SHUTDOWN, struct.pack("I", NO_LOG_FLUSH))
        finally:
            os.close(directory)

    def remount(self) -> None:
        """Remount the disk after a simulated power loss. No process may have a file open on it."""
        run("umount", str(self.path))
        self._mount()


def _fill(ballast: Path) -> None:
    free = os.statvfs(ballast.parent)
    with ballast.open("ab", buffering=0) as file, suppress(OSError):
        subprocess.run(["fallocate", "-l", str(free.f_bavail * free.f_bsize), str(ballast)], capture_output=True)
        while file.write(bytes(4096)):
            pass
