"""The format of a snapshot file, which is a bbolt database that is usually followed by its SHA-256 digest.

See docs/protocol/files.md#snapshots-for-clients.
"""

from __future__ import annotations

import hashlib
import os
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from itertools import chain
from pathlib import Path
from typing import Final

from google_crc32c import extend

from pyetcd.errors import naming
from pyetcd.state.mvcc.backend import Bucket, in_batches
from pyetcd.state.mvcc.key_value_codec import key_of_body
from pyetcd.state.mvcc.revision import TOMBSTONE, from_key, main_revision
from pyetcd.storage.bbolt.page import Row
from pyetcd.storage.bbolt.reader import BboltReader, CorruptBboltFile
from pyetcd.storage.bbolt.writer import BboltImage

DIGEST_BYTES: Final = 32
_SECTOR: Final = 512  # page sizes are multiples of this, so the file size reveals a digest
_CHUNK: Final = 1 << 20
_BATCH: Final = 1000
STORAGE_VERSION: Final = b"storageVersion"


@dataclass(frozen=True, slots=True)
class SnapshotStatus:
    """The status that etcdutl reports for a snapshot. ``hash`` is a CRC-32C of all bucket names, keys and values."""

    hash: int
    revision: int
    total_keys: int
    total_size: int
    version: str


def with_digest(pieces: Iterable[bytes]) -> Iterator[bytes]:
    """Yield the pieces of a bbolt database, and then the SHA-256 digest that completes a snapshot file."""
    digest = hashlib.sha256()
    for piece in pieces:
        digest.update(piece)
        yield piece
    yield digest.digest()


def write_snapshot(path: Path, rows: Callable[[str], Iterable[Row]]) -> None:
    """Write a snapshot file followed by its SHA-256 digest, as etcd's tools do."""
    with naming(path), open(path, "w+b") as file:
        BboltImage(Bucket, rows).write_to(file)
        file.seek(0)
        file.write(hashlib.file_digest(file, "sha256").digest())


def has_digest(path: str) -> bool:
    """Return whether a snapshot file appears to end with a SHA-256 digest, based only on the file's size."""
    return os.path.getsize(path) % _SECTOR == DIGEST_BYTES


def check_digest(path: str) -> None:
    """Check that the file ends with the 32-byte SHA-256 digest of all preceding bytes.

    Raises CorruptBboltFile if the digest does not match.
    """
    digest = hashlib.sha256()
    left = os.path.getsize(path) - DIGEST_BYTES
    with open(path, "rb") as file:
        while left and (chunk := file.read(min(left, _CHUNK))):
            digest.update(chunk)
            left -= len(chunk)
        expected = file.read(DIGEST_BYTES)
    if digest.digest() != expected:
        raise CorruptBboltFile(f"{path}: expected sha256 {expected.hex()}, got {digest.hexdigest()}")


def read_status(path: str) -> SnapshotStatus:
    """Verify the snapshot file at ``path``, and return its hash, revision, key count, size and storage version.

    Raises CorruptBboltFile if the file is not a valid bbolt database or has an invalid row in its ``key`` bucket.
    Raises OSError if the file cannot be read.
    """
    with BboltReader(path) as reader:
        reader.check(read_later=Bucket.KEY)
        crc, keys, version = 0, _Keys(), ""
        for name in reader.buckets:
            crc = extend(crc, name.encode())
            for batch in in_batches(reader.rows(name), _BATCH):
                crc = extend(crc, b"".join(chain.from_iterable(batch)))
                if name == Bucket.KEY:
                    keys.add(path, batch)
                elif name == Bucket.META:
                    version = dict(batch).get(STORAGE_VERSION, b"").decode(errors="replace") or version
        return SnapshotStatus(crc, keys.revision, len(keys.live), reader.size, version)


class _Keys:
    """Finds the existing keys and the newest revision of a snapshot from the rows of its ``key`` bucket.

    The caller must add the rows in revision order.
    """

    def __init__(self) -> None:
        self.revision = 0
        self.live: set[bytes] = set()

    def add(self, path: str, rows: list[Row]) -> None:
        for raw, body in rows:
            try:
                packed = from_key(raw)
                key = key_of_body(body)
            except (ValueError, IndexError):
                raise CorruptBboltFile(f"{path}: bucket 'key': row {raw.hex()} is not a valid key revision") from None
            self.revision = main_revision(packed)
            if packed & TOMBSTONE:
                self.live.discard(key)
            else:
                self.live.add(key)
