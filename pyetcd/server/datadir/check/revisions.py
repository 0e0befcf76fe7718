"""Checks the rows of the ``key`` bucket, which stores all revisions.

The mod revision in each row must equal the revision under which the row is stored. Each row must also be consistent
with the previous row for the same key.
"""

from __future__ import annotations

from collections.abc import Iterable

from google.protobuf.message import DecodeError

from pyetcd.pb.kv_pb2 import KeyValue
from pyetcd.server.datadir.check.report import Part, Progress, format_key
from pyetcd.state.mvcc.backend import Rows
from pyetcd.state.mvcc.key_value_codec import encode_tombstone, key_of_body
from pyetcd.state.mvcc.revision import TOMBSTONE, format_revision, from_key, main_revision


class RowHistory:
    """A summary of the rows of the ``key`` bucket that have been checked so far.

    ``newest`` maps every key that has not been deleted to the (create revision, version, lease ID) of its latest row.
    """

    def __init__(self) -> None:
        self.newest: dict[bytes, tuple[int, int, int]] = {}
        self.rows = 0
        self.last = 0


def check_rows(prefix_size: int, batches: Iterable[Rows], part: Part, progress: Progress) -> RowHistory:
    """Check every row of the ``key`` bucket.

    The first ``prefix_size`` bytes of each row key are a prefix that is ignored.
    """
    history = RowHistory()
    for raws, bodies in batches:
        for raw, body in zip(raws, bodies, strict=True):
            _check_row(raw[prefix_size:], body, history, part)
        history.rows += len(raws)
        progress("revisions", history.rows)
    return history


def _check_row(raw: bytes, body: bytes, history: RowHistory, part: Part) -> None:
    try:
        packed = from_key(raw)
    except ValueError:
        part.add_problem(f"row key {raw.hex()} is not a valid revision")
        return
    history.last = main_revision(packed)
    try:
        if packed & TOMBSTONE:
            _check_tombstone(packed, body, history, part)
        elif body:  # a restore with a revision bump writes an empty row
            _check_record(packed, body, history, part)
    except (DecodeError, ValueError, IndexError):
        part.add_problem(f"revision {format_revision(packed)}: cannot decode the record")


def _check_tombstone(packed: int, body: bytes, history: RowHistory, part: Part) -> None:
    key = key_of_body(body)
    if body != encode_tombstone(key) or not key:
        part.add_problem(f"revision {format_revision(packed)}: invalid tombstone: expected a key and no other fields")
    history.newest.pop(key, None)


def _check_record(packed: int, body: bytes, history: RowHistory, part: Part) -> None:
    record = KeyValue.FromString(body)
    record.DiscardUnknownFields()
    if record.SerializeToString() != body:  # The server finds the fields by their position.
        raise DecodeError
    key, main, problems = record.key, main_revision(packed), []
    if not key or record.mod_revision != main:
        problems.append(
            f"the record has an empty key or a wrong mod revision (found {record.mod_revision}, expected {main})"
        )
    created, version = record.create_revision, record.version
    if not 0 < created <= main or version < 1 or (version == 1 and created != main):
        problems.append(f"invalid combination of version {version} and create revision {created}")
    before = history.newest.get(key)
    if before is not None and (created, version) != (before[0], before[1] + 1):
        problems.append(
            f"version {version} (create revision {created}) cannot follow "
            f"version {before[1]} (create revision {before[0]})"
        )
    for problem in problems:
        part.add_problem(f"revision {format_revision(packed)}, key {format_key(key)}: {problem}")
    history.newest[key] = (created, version, record.lease)
