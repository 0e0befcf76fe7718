"""Reading a WAL segment returns the contents of the file, including preallocated space and holes."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from pyetcd.storage.wal_segment_reader import end_of_data, read_segment

MB = 1 << 20


def made(path: Path, size: int, pieces: dict[int, bytes]) -> Path:
    with path.open("wb") as file:
        if size:
            os.posix_fallocate(file.fileno(), 0, size)
        for at, data in pieces.items():
            file.seek(at)
            file.write(data)
    return path


@pytest.mark.parametrize(
    ("size", "pieces"),
    [
        (0, {}),
        (0, {0: b"x"}),
        (0, {0: b"x" * 5000}),
        (MB, {}),
        (MB, {0: b"begin" * 1000}),
        (MB, {0: b"begin", MB - 3: b"end"}),
        (3 * MB, {100: b"a", MB + 1: b"b" * 9000, 3 * MB - 1: b"c"}),
        (MB, {MB + 5: b"behind what was reserved"}),
    ],
)
def test_reading_a_wal_segment_returns_the_file_contents(tmp_path: Path, size: int, pieces: dict[int, bytes]) -> None:
    path = made(tmp_path / "segment", size, pieces)
    found = read_segment(str(path))
    assert found[:] == path.read_bytes()


def test_entire_segment_is_read_when_the_file_system_cannot_report_holes(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path = made(tmp_path / "segment", MB, {MB - 3: b"end"})

    def refuse(fd: int, position: int, how: int) -> int:
        raise OSError(22, "Invalid argument")

    monkeypatch.setattr(os, "lseek", refuse)
    assert end_of_data(0, MB) == MB
    assert read_segment(str(path))[-3:] == b"end"
