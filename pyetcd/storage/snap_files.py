"""Reads and writes etcd's .snap files (docs/protocol/files.md#snapshot-records-and-files).

A .snap file contains no keys. The file holds the Raft index, the term and the voting configuration at which a snapshot
was taken. pyetcd writes these files for compatibility. etcd's tools and etcd versions before 3.7 look for the .snap
file that matches the newest snapshot record in the WAL.

A .snap file also has a ``data`` field, in which etcd stores the cluster's members in the format of its v2 store. pyetcd
leaves that field empty, because pyetcd keeps the members in its database.
"""

from __future__ import annotations

import os
import re
from typing import Final

from google_crc32c import extend

from pyetcd.consensus.raft.wal_records import ConfState, decode_conf_state, encode_conf_state
from pyetcd.pb.varint import fields, varint
from pyetcd.storage.file_ops import FileOps
from pyetcd.storage.wal_reader import CorruptWal, SnapshotRecord

_NAME: Final = re.compile(r"[0-9a-f]{16}-[0-9a-f]{16}\.snap")


def snap_name(snapshot: SnapshotRecord) -> str:
    """Return the file name of a snapshot: term first, then index."""
    return f"{snapshot.term:016x}-{snapshot.index:016x}.snap"


def encode_snap(snapshot: SnapshotRecord, data: bytes = b"") -> bytes:
    """Return the contents of a .snap file, which is a raftpb.Snapshot inside a protobuf wrapper with a checksum."""
    # The wrapper has the protobuf fields crc (1) and data (2). The snapshot has the fields data (1) and metadata (2).
    # The metadata has the fields conf_state (1), index (2) and term (3).
    members = encode_conf_state(snapshot.conf_state or ConfState())
    metadata = _field(b"\x0a", members)
    metadata += b"\x10" + varint(snapshot.index) + b"\x18" + varint(snapshot.term)
    body = (_field(b"\x0a", data) if data else b"") + _field(b"\x12", metadata)
    return b"\x08" + varint(extend(0, body)) + _field(b"\x12", body)


def decode_snap(file: bytes, name: str) -> tuple[SnapshotRecord, bytes]:
    """Decode a .snap file into its snapshot record and its data.

    Raises CorruptWal with the file's ``name`` if the checksum or the structure is invalid.
    """
    try:
        wrapper = dict(fields(file))
        body = _bytes(wrapper.get(2))
        if extend(0, body) != wrapper.get(1):
            raise ValueError("checksum mismatch")
        snapshot = dict(fields(body))
        metadata = dict(fields(_bytes(snapshot.get(2))))
        index, term = metadata.get(2, 0), metadata.get(3, 0)
        if not isinstance(index, int) or not isinstance(term, int):
            raise ValueError("the snapshot's Raft index or term is not an integer")
        members = decode_conf_state(_bytes(metadata.get(1, b"")))
        return SnapshotRecord(index, term, members), _bytes(snapshot.get(1, b""))
    except ValueError as error:
        raise CorruptWal(f"{name}: corrupt snapshot file: {error}") from None


def write_snap(directory: str, snapshot: SnapshotRecord, files: FileOps, data: bytes = b"") -> None:
    """Write a Raft snapshot to a ``.snap`` file in ``directory``, and sync both the file and the directory."""
    write_encoded(directory, snapshot, files, encode_snap(snapshot, data))


def write_encoded(directory: str, snapshot: SnapshotRecord, files: FileOps, file: bytes) -> None:
    """Write and sync an already encoded snapshot file, and sync its directory."""
    files.write_file(os.path.join(directory, snap_name(snapshot)), file)
    files.sync_directory(directory)


def purge_snaps(directory: str, keep: int, files: FileOps | None = None) -> None:
    """Remove all .snap files except the newest ``keep`` files (--max-snapshots). A ``keep`` of 0 removes nothing."""
    names = sorted(name for name in os.listdir(directory) if _NAME.fullmatch(name))
    for name in names[:-keep] if keep else []:
        (files or FileOps()).remove(os.path.join(directory, name))


def _field(tag: bytes, value: bytes) -> bytes:
    return tag + varint(len(value)) + value


def _bytes(value: int | bytes | None) -> bytes:
    if not isinstance(value, bytes):
        raise ValueError("a required field is missing from the snapshot file")
    return value
