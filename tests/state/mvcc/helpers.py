"""Helpers for store tests, which convert store results to the model's types and compute HashKV from its definition."""

from __future__ import annotations

import google_crc32c

from pyetcd.pb import kv_pb2
from pyetcd.state.mvcc import Change, Query, RangeResult, Store, response_chunks
from pyetcd.state.mvcc.key_value_codec import body_of, decode, encode_tombstone
from tests.model import KV, Event, Range, RangeReply


def query(q: Range) -> Query:
    return Query(
        q.key, q.end, q.limit, q.revision, q.order, q.target, q.keys_only, q.count_only,
        q.min_mod, q.max_mod, q.min_create, q.max_create,
    )  # fmt: skip


def kv(framed: bytes) -> KV:
    return KV(*decode(framed))


def answer(result: RangeResult) -> RangeReply:
    """Convert a store result to the model's type, and check the invariants of its Rope."""
    entries = result.kvs.entries()
    assert result.kvs.size == len(result.kvs.join()) and result.returned == len(entries)
    pieces = list(result.kvs.pieces())
    assert b"".join(pieces) == result.kvs.join() == b"".join(entries)
    assert all(0 < len(piece) <= response_chunks.PIECE for piece in pieces)
    return RangeReply(tuple(map(kv, entries)), result.count, result.more, result.revision)


def event(change: Change) -> Event:
    """Convert a change to the model's event type, and check its ``created`` flag."""
    new = _deleted_kv(change) if change.deleted else kv(change.kv)
    assert change.key == new.key and change.created == (not change.deleted and new.create == new.mod)
    return Event(change.deleted, new, None if change.prev is None else kv(change.prev))


def written_event(store: Store, change: Change) -> Event:
    """Convert a change of the newest revision, whose previous value can be a reference."""
    prev = change.prev and store.with_value(change.prev)
    return event(Change(change.deleted, change.key, change.kv, prev, change.created))


def _deleted_kv(change: Change) -> KV:
    """Return a KeyValue that has only a key and a mod revision."""
    message = kv_pb2.KeyValue.FromString(body_of(change.kv))
    assert message == kv_pb2.KeyValue(key=message.key, mod_revision=message.mod_revision)
    return KV(message.key, 0, message.mod_revision, 0, b"")


Entry = tuple[int, int, bool, bytes, bytes]  # main, sub, tombstone, key, body


class SlowHash:
    """Computes HashKV over a list of all revisions, as defined in docs/protocol/maintenance.md#hashkv-algorithm."""

    def __init__(self) -> None:
        self.entries: list[Entry] = []

    def write(self, main: int, changes: list[Change]) -> None:
        for sub, change in enumerate(changes):
            body = encode_tombstone(change.key) if change.deleted else body_of(change.kv)
            self.entries.append((main, sub, change.deleted, change.key, body))

    def newest(self, revision: int) -> dict[bytes, Entry]:
        """Return the newest entry of every key at a revision."""
        found: dict[bytes, Entry] = {}
        for entry in self.entries:
            if entry[0] <= revision:
                found[entry[3]] = entry
        return found

    def compact(self, revision: int) -> None:
        keep = {e for e in self.newest(revision).values() if not e[2] or e[0] == revision}
        self.entries = [e for e in self.entries if e[0] > revision or e in keep]

    def hash(self, revision: int, compacted: int) -> int:
        keep = {e for e in self.newest(revision).values() if not e[2]}
        crc = google_crc32c.extend(0, b"key")
        for entry in self.entries:
            main, sub, tombstone, _, body = entry
            if main > revision or (main <= compacted and keep and entry not in keep):
                continue
            if main == compacted and tombstone:
                continue
            raw = main.to_bytes(8, "big") + b"_" + sub.to_bytes(8, "big") + (b"t" if tombstone else b"")
            crc = google_crc32c.extend(crc, raw + body)
        return int(crc)


def run_compaction(store: Store) -> None:
    """Step a compaction until it has finished."""
    while store.compaction is not None:
        store.compaction.step(3)
