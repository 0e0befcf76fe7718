"""Fuzz targets for the files in a data directory or a snapshot: the WAL, the .snap file and the bbolt file.

Almost every mutation invalidates a checksum. The WAL and the .snap file are therefore also fuzzed with valid checksums
around the mutated data.
"""

from __future__ import annotations

import os
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from google_crc32c import extend

from pyetcd.storage.bbolt.reader import BboltReader, CorruptBboltFile
from pyetcd.storage.bbolt.writer import BboltImage
from pyetcd.storage.snap_files import decode_snap, encode_snap
from pyetcd.storage.wal_codec import RecordDecoder, RecordEncoder, RecordType
from pyetcd.storage.wal_reader import CorruptWal, SnapshotRecord, TornTail, read_wal, segment_name
from tests.fuzz.target import Target

_SAMPLES = Path(__file__).parents[1] / "storage" / "testdata"
_IN_MEMORY = "/dev/shm" if os.path.isdir("/dev/shm") else None
_RECORDS = 2048


@contextmanager
def _file(name: str, data: bytes) -> Iterator[Path]:
    """Write ``data`` to the only file in a temporary directory, and yield the file's path."""
    with tempfile.TemporaryDirectory(prefix="pyetcd-fuzz-", dir=_IN_MEMORY) as directory:
        path = Path(directory, name)
        path.write_bytes(data)
        yield path


def log(data: bytes) -> None:
    """Read a WAL segment. The read must succeed, or fail with an error that identifies the file or the offset."""
    with _file(segment_name(0, 0), data) as path:
        try:
            read_wal(str(path.parent))
        except TornTail as torn:
            assert 0 <= torn.offset <= len(data)
        except CorruptWal as problem:
            assert str(path) in str(problem)


def records(data: bytes) -> None:
    """Read a WAL segment with valid checksums and arbitrary records. ``data`` repeats type, length and body."""
    encoder = RecordEncoder()
    parts = [encoder.record(RecordType.CRC)]
    at = 0
    while at + 2 <= len(data):
        kind, size = data[at] % len(RecordType) + 1, data[at + 1]
        parts.append(encoder.record(RecordType(kind), data[at + 2 : at + 2 + size]))
        at += 2 + size
    log(b"".join(parts))


def snap(data: bytes) -> None:
    for file in (data, _with_checksum(data)):
        try:
            decode_snap(file, "some.snap")
        except CorruptWal as problem:
            assert "some.snap" in str(problem)


def _with_checksum(body: bytes) -> bytes:
    """Wrap ``body`` in the envelope of a .snap file, with the correct checksum."""
    crc = extend(0, body)
    parts = bytearray(b"\x08")
    while crc > 0x7F:
        parts.append(crc & 0x7F | 0x80)
        crc >>= 7
    size = len(body)
    return bytes(parts) + bytes((crc, 0x12, size & 0x7F | 0x80, size >> 7 & 0x7F)) + body


def bbolt(data: bytes) -> None:
    """Read an untrusted bbolt file, as ``snapshot restore`` does."""
    with _file("db", data) as path:
        try:
            with BboltReader(str(path)) as reader:
                reader.check()
                for bucket in reader.buckets:
                    sum(1 for _ in reader.rows(bucket))
        except CorruptBboltFile as problem:
            assert str(path) in str(problem)


def _image() -> bytes:
    rows = {"key": [(b"%017d" % number, b"v" * 40) for number in range(200)], "meta": [(b"term", b"2")]}
    image = BboltImage(rows, rows.__getitem__)
    sum(image.measure())
    return b"".join(image.pages())


def _bodies(segment: bytes) -> bytes:
    """Convert a WAL segment to the input format of ``records``."""
    decoder = RecordDecoder(segment)
    found = []
    while (record := decoder.next()) is not None:
        if record.type is not RecordType.CRC and len(record.data) < 256:
            found.append(bytes((record.type - 1, len(record.data))) + record.data)
    return b"".join(found)


_LOG = (_SAMPLES / "etcd-3.7.1-fresh.wal").read_bytes()[:_RECORDS]
_SNAP = encode_snap(SnapshotRecord(7, 2), b"state")

TARGETS = (
    Target("log", log, (_LOG,), _RECORDS),
    Target("records", records, (_bodies(_LOG),), _RECORDS),
    Target("snap", snap, (_SNAP, _SNAP[9:]), 512),
    Target("bbolt", bbolt, (_image(),), 1 << 15),
)
