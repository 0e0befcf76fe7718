"""Tell the engine's own writes in the destination from foreign changes, which clients or lease expiry have made.

Every revision of the destination that the engine has not seen acknowledged is read from the destination's history.
"""

from __future__ import annotations

import os
import struct
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from zlib import crc32

from pyetcd.pb import kv_pb2 as kvpb
from pyetcd.remote_cluster.client import ClusterClient
from pyetcd.remote_cluster.compaction import is_revision_compacted
from pyetcd.remote_cluster.errors import ClusterUnavailable, SourceCompacted
from pyetcd.remote_cluster.transactions import Transaction, TransactionAssembler, raise_if_ended
from pyetcd.remote_cluster.watch_reader import WatchReader

from .origin import read_keys
from .save_overwritten_values import ReplacedKeys

SENT_FILE = "sent-writes"
DIGEST = struct.Struct(">II")
HISTORY_SECONDS = 60.0
MAX_FOREIGN_KEYS = 10_000
"""Above this number, every existing key counts as foreign, so that no client's key is deleted."""


class SentWrites:
    """The checksums of the writes since the last saved state. They identify a write whose response was lost.

    The file is not synced. If it is lost, those writes count as foreign, which is the cautious error.
    """

    def __init__(self, directory: Path) -> None:
        self._path = directory / SENT_FILE
        self._digests: set[bytes] = set()
        with suppress(OSError):
            saved = self._path.read_bytes()
            self._digests = {saved[at : at + DIGEST.size] for at in range(0, len(saved), DIGEST.size)}

    def __contains__(self, kv: kvpb.KeyValue) -> bool:
        return DIGEST.pack(crc32(kv.key), crc32(kv.value)) in self._digests

    def add(self, writes: Iterable[tuple[bytes, bytes]]) -> None:
        """Record (key, value) pairs before they are sent. A deletion has an empty value."""
        digests = [DIGEST.pack(crc32(key), crc32(value)) for key, value in writes]
        self._digests.update(digests)
        with suppress(OSError), open(os.open(self._path, os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o600), "wb") as file:
            file.write(b"".join(digests))

    def add_grants(self, leases: Iterable[int]) -> None:
        self.add((b"", b"%d" % each) for each in leases)

    def has_grant(self, lease: int) -> bool:
        return kvpb.KeyValue(value=b"%d" % lease) in self

    def clear(self) -> None:
        if self._digests:
            self._digests.clear()
            with suppress(OSError):
                self._path.unlink()


class Ownership:
    """Tracks who has changed the destination's keys under ``prefix``.

    Attributes:
        revision: The latest known revision of the destination.
        checked: The revision up to which every change of the destination is explained.
        foreign_keys: The keys whose last change may be foreign.
        suspects: The keys that must be compared with the origin, and whether each was deleted or created.
        foreign_writes: The number of foreign transactions.
    """

    def __init__(self, cluster: ClusterClient, prefix: bytes, sent: SentWrites, replaced: ReplacedKeys | None) -> None:
        self.revision = self.checked = self.foreign_writes = 0
        self.foreign_keys: set[bytes] = set()
        self.suspects: dict[bytes, bool] = {}
        self.sent = sent
        self._cluster = cluster
        self._prefix = prefix
        self._replaced = replaced
        self._own_revisions: set[int] = set()  # only those after ``checked``

    def record_own(self, revision: int, keys: Iterable[bytes] = ()) -> None:
        self.revision = max(self.revision, revision)
        if revision > self.checked:
            self._own_revisions.add(revision)
        self.advance(self.checked)
        if self.foreign_keys:
            self.disown(keys)

    def disown(self, keys: Iterable[bytes]) -> None:
        """Record that these keys no longer have foreign changes."""
        if len(self.foreign_keys) <= MAX_FOREIGN_KEYS:
            self.foreign_keys.difference_update(keys)

    def advance(self, revision: int) -> None:
        """Record that all changes up to ``revision`` are explained."""
        self.checked = max(self.checked, revision)
        while self.checked + 1 in self._own_revisions:
            self.checked += 1
            self._own_revisions.remove(self.checked)

    def is_foreign(self, key: bytes, kv: kvpb.KeyValue | None) -> bool:
        """Return whether ``kv``, the state of ``key`` in the destination, may come from a foreign change."""
        if key in self.foreign_keys:
            return True
        return kv is not None and (len(self.foreign_keys) > MAX_FOREIGN_KEYS or self._is_unexplained(kv))

    def audit(self) -> bool:
        """Explain all changes up to ``revision``. Return False if deletions may have gone unnoticed."""
        is_complete = True
        try:
            for transaction in read_history(self._cluster, self.checked, self.revision):
                if transaction.revision > self.checked:
                    self._explain([event.kv for event in transaction.events if event.kv.key.startswith(self._prefix)])
                    self.advance(transaction.revision)
        except SourceCompacted:
            is_complete = False
            for kv in read_keys(self._cluster.range, self._prefix):
                if self._is_unexplained(kv) and kv.mod_revision <= self.revision:
                    self._explain([kv])
        self.checked = self.revision
        self._own_revisions.clear()
        return is_complete

    def _is_unexplained(self, kv: kvpb.KeyValue) -> bool:
        return kv.mod_revision > self.checked and kv.mod_revision not in self._own_revisions and kv not in self.sent

    def _explain(self, kvs: list[kvpb.KeyValue]) -> None:
        foreign = [kv for kv in kvs if kv not in self.sent]
        if self._replaced is not None:
            self._replaced.save([kv for kv in foreign if kv.create_revision])
        self.foreign_writes += bool(foreign)
        self.suspects.update({kv.key: kv.version <= 1 or self.suspects.get(kv.key, False) for kv in kvs})
        for kv in foreign:  # Deletions cannot fill the set, because one expired lease can cause many of them.
            if len(self.foreign_keys) <= (MAX_FOREIGN_KEYS if kv.create_revision else MAX_FOREIGN_KEYS // 2):
                self.foreign_keys.add(kv.key)


def read_history(cluster: ClusterClient, after: int, last: int) -> Iterator[Transaction]:
    """Yield the transactions after ``after``, up to the existing revision ``last``. Raises SourceCompacted."""
    if last <= after:
        return
    if is_revision_compacted(cluster, max(after, 1)):
        raise SourceCompacted(f"{cluster.endpoint} has compacted revision {after}")
    assembler = TransactionAssembler(after, gapless=False)
    call = WatchReader(cluster, assembler.start_revision, timeout=HISTORY_SECONDS)
    try:
        for response in call:
            raise_if_ended(cluster, cluster.endpoint, response)
            yield from (each for each in assembler.feed(response) if each.revision <= last)
            if assembler.last_revision >= last:
                return
    finally:
        call.cancel()
    raise ClusterUnavailable(f"{cluster.endpoint} closed the watch stream")
