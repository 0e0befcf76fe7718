"""Tell the engine's own writes in the destination from foreign changes, which clients or lease expiry have made.

Every revision of the destination that the engine has not seen acknowledged is read from the destination's history.
"""

from __future__ import annotations

import os
import struct
from collections import Counter
from collections.abc import Iterable, Iterator
from contextlib import suppress
from itertools import islice
from pathlib import Path
from zlib import crc32

from pyetcd.pb import kv_pb2 as kvpb
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.client import RANGE, ClusterClient
from pyetcd.remote_cluster.compaction import is_revision_compacted
from pyetcd.remote_cluster.errors import ClusterUnavailable, SourceCompacted
from pyetcd.remote_cluster.transactions import Transaction, TransactionAssembler, raise_if_ended
from pyetcd.remote_cluster.watch_reader import WatchReader

from .abandoned_writes import AbandonedWrites
from .foreign_key_log import ForeignKeyLog
from .operations import unchanged_since
from .origin import read_keys
from .save_overwritten_values import ReplacedKeys

SENT_FILE = "sent-writes"
DIGEST = struct.Struct(">II")
HISTORY_SECONDS = 60.0
MAX_FOREIGN_KEYS = 10_000
"""The state file lists about this many keys. If there are more, a ``ForeignKeyLog`` has all of them."""
READ_KEYS = 100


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
        self._unconfirmed = Counter(self._digests)

    def __contains__(self, kv: kvpb.KeyValue) -> bool:
        return _digest(kv.key, kv.value) in self._digests

    def explains(self, kv: kvpb.KeyValue) -> bool:
        """Return whether a change may be a write whose response was lost. A client can repeat a confirmed put."""
        return self._unconfirmed[_digest(kv.key, kv.value)] > 0 if kv.create_revision else kv in self

    def confirm(self, writes: Iterable[tuple[bytes, bytes]]) -> None:
        for key, value in writes:
            if self._unconfirmed[digest := _digest(key, value)]:
                self._unconfirmed[digest] -= 1

    def add(self, writes: Iterable[tuple[bytes, bytes]]) -> None:
        """Record (key, value) pairs before they are sent. A deletion has an empty value."""
        digests = [_digest(key, value) for key, value in writes]
        self._digests.update(digests)
        self._unconfirmed.update(digests)
        with suppress(OSError), open(os.open(self._path, os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o600), "wb") as file:
            file.write(b"".join(digests))

    def add_grants(self, leases: Iterable[int]) -> None:
        self.add((b"", b"%d" % each) for each in leases)

    def has_grant(self, lease: int) -> bool:
        return kvpb.KeyValue(value=b"%d" % lease) in self

    def clear(self) -> None:
        if self._digests:
            self._digests.clear()
            self._unconfirmed.clear()
            with suppress(OSError):
                self._path.unlink()


def _digest(key: bytes, value: bytes) -> bytes:
    return DIGEST.pack(crc32(key), crc32(value))


class Ownership:
    """Tracks who has changed the destination's keys under ``prefix``.

    Attributes:
        revision: The latest known revision of the destination.
        checked: The revision up to which every change of the destination is explained.
        foreign_keys: The keys whose last change may be foreign.
        suspects: The keys that must be compared with the origin, and whether each was deleted or created.
        foreign_writes: The number of foreign transactions.
        is_partial: Whether ``foreign_keys`` is incomplete, so that every key may be foreign.
        has_gap: Whether an audit may have missed deletions, because the history was compacted.
        has_unconfirmed_writes: Whether an audit has found own writes that were not seen acknowledged.
    """

    def __init__(self, cluster: ClusterClient, prefix: bytes, directory: Path, name: str, *, saves_all: bool) -> None:
        """If ``saves_all`` is true, each foreign value is saved when it is found, and not only when it is replaced."""
        self.revision = self.checked = self.foreign_writes = 0
        self.foreign_keys: set[bytes] = set()
        self.suspects: dict[bytes, bool] = {}
        self.is_partial = self.has_gap = self.has_unconfirmed_writes = False
        self.sent = SentWrites(directory)
        self.abandoned = AbandonedWrites(directory, name)
        self.abandoned.record_outcomes([], None)  # This takes over the writes of a killed process.
        self.replaced = ReplacedKeys(directory)
        self._cluster = cluster
        self._prefix = prefix
        self._saves_all = saves_all
        self._own_revisions: set[int] = set()  # only those after ``checked``
        self._own_keys: dict[bytes, int] = {}  # the last of those revisions for each key
        self._loaded: list[str] = []
        self._log = ForeignKeyLog(directory)

    def load_foreign_keys(self, listed: list[str]) -> None:
        self.foreign_keys, self._loaded = set(map(bytes.fromhex, listed)), listed
        self.is_partial = len(listed) > MAX_FOREIGN_KEYS
        if self.is_partial and (logged := self._log.load(self.checked)) >= self.foreign_keys:
            self.foreign_keys, self.is_partial = logged, False

    def log_foreign_keys(self) -> None:
        if len(self.foreign_keys) > MAX_FOREIGN_KEYS and not self.is_partial:
            self._log.save(self.checked, self.foreign_keys)

    def list_foreign_keys(self) -> list[str]:
        listed = (key.hex() for key in islice(self.foreign_keys, MAX_FOREIGN_KEYS + 1))
        return self._loaded if self.is_partial else sorted(listed)

    def read_revision(self) -> int:
        revision = self._cluster.revision()
        if revision != self.revision:
            if self.revision and is_revision_compacted(self._cluster, self.revision):
                self._cluster.identity.mark_unverified()  # The quick check cannot detect a restore with a bump.
            self._cluster.identity.check_still_same()  # The response must have come from the destination.
        self.revision = revision
        return revision

    def record_own(self, revision: int, keys: Iterable[bytes] = ()) -> None:
        self.revision = max(self.revision, revision)
        if revision > self.checked:
            self._own_revisions.add(revision)
        self.advance(self.checked)
        if revision > self.checked:
            keys = list(keys)
            self._own_keys.update(dict.fromkeys(keys, revision))
        if self.foreign_keys:
            self.foreign_keys.difference_update(keys)

    def save_foreign_values(self, keys: list[bytes]) -> dict[bytes, int]:
        """Save the current values of the foreign keys among ``keys``, and return their mod revisions."""
        requests, saved = [rpc.RangeRequest(key=key) for key in keys if key in self.foreign_keys], {}
        for at in range(0, len(requests), READ_KEYS):
            responses = self._cluster.call_many(RANGE, requests[at : at + READ_KEYS], rpc.RangeResponse.FromString)
            kvs = [kv for each in responses for kv in each.kvs]
            self.replaced.save(kvs)
            saved.update({kv.key: kv.mod_revision for kv in kvs})
        return saved

    def guard(self, key: bytes, saved: int) -> rpc.Compare:
        """Return a comparison that fails if the key has an unexamined value that is newer than revision ``saved``."""
        return unchanged_since(key, max(self.checked, saved, self._own_keys.get(key, 0)))

    def advance(self, revision: int) -> None:
        """Record that all changes up to ``revision`` are explained."""
        self.checked = max(self.checked, revision)
        while self.checked + 1 in self._own_revisions:
            self.checked += 1
            self._own_revisions.remove(self.checked)

    def is_foreign(self, key: bytes, kv: kvpb.KeyValue | None) -> bool:
        """Return whether ``kv``, the state of ``key`` in the destination, may come from a foreign change."""
        return self.is_partial or key in self.foreign_keys or (kv is not None and self._is_unexplained(kv))

    def audit(self) -> None:
        """Explain all changes up to ``revision``."""
        try:
            for transaction in read_history(self._cluster, self.checked, self.revision):
                if self._is_unexamined(transaction.revision):
                    self._explain([event.kv for event in transaction.events if event.kv.key.startswith(self._prefix)])
                    self.advance(transaction.revision)
        except SourceCompacted:
            self.has_gap = True
            for kv in read_keys(self._cluster.range, self._prefix):
                if self._is_unexplained(kv) and kv.mod_revision <= self.revision:
                    self._explain([kv])
        self.checked = self.revision
        self._own_revisions.clear()
        self._own_keys.clear()

    def has_late_write(self) -> bool:
        """Return whether the first unexamined revision is an abandoned write."""
        if not self.abandoned:
            return False
        with suppress(SourceCompacted):
            for transaction in read_history(self._cluster, self.checked, min(self.checked + 1, self.revision)):
                return self.abandoned.explains([event.kv for event in transaction.events])
        return False

    def suspect(self, kvs: Iterable[kvpb.KeyValue]) -> None:
        self.suspects.update({kv.key: kv.version <= 1 or self.suspects.get(kv.key, False) for kv in kvs})

    def _is_unexamined(self, revision: int) -> bool:
        return revision > self.checked and revision not in self._own_revisions

    def _is_unexplained(self, kv: kvpb.KeyValue) -> bool:
        return self._is_unexamined(kv.mod_revision) and not (self.sent.explains(kv) or self.abandoned.explains([kv]))

    def _explain(self, kvs: list[kvpb.KeyValue]) -> None:
        foreign = [kv for kv in kvs if not self.sent.explains(kv)]
        if foreign and self.abandoned.claim(kvs):
            foreign = []
            self.foreign_keys.difference_update(kv.key for kv in kvs)
        lost = {kv.key for kv in foreign if self._own_keys.get(kv.key, 0) > kv.mod_revision}
        self.replaced.save(kv for kv in foreign if kv.create_revision and (self._saves_all or kv.key in lost))
        self.foreign_writes += bool(foreign)
        self.has_unconfirmed_writes |= len(foreign) < len(kvs)
        self.suspect(kvs)
        self.foreign_keys.update(kv.key for kv in foreign if kv.key not in lost)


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
