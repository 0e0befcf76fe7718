"""An application that uses whichever cluster is the primary, and records a history. It judges nothing."""

from __future__ import annotations

import itertools
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from random import Random
from typing import Any

import grpc

from pyetcd.pb import rpc_pb2 as rpc
from tests.migrate.guarantees import history as h
from tests.migrate.guarantees.session import Session, Stuck, eventually, is_refusal

PREFIX = "/app/"
LOCK_PREFIX = f"{PREFIX}locks/"
LIVE_PREFIX = f"{PREFIX}live/"  # These keys belong to live_clients.py.
LOCKS = (f"{LOCK_PREFIX}a/", f"{LOCK_PREFIX}b/")
HOT_KEYS = tuple(f"{PREFIX}hot/{n}" for n in range(4))
CONSTANT_KEYS = tuple(f"{PREFIX}constant/{n}" for n in range(10))
LONG_TTL, SHORT_TTL = 7200, 4  # A long lease outlasts any run.
MEDIUM_TTL = 110  # Replication renews such a lease rarely, but a switch must renew it before the clients continue.
LONG_NAME = "x" * 8000  # The names of 220 such keys exceed etcd's default request size.
MAX_OPERATIONS = 128
PADDING = b" "


def key_range(prefix: str) -> dict[str, bytes]:
    """Return the request fields for a prefix that ends with a slash."""
    return {"key": prefix.encode(), "range_end": prefix[:-1].encode() + b"0"}


def _operations(changes: dict[str, str | None], lease: int = 0, size: int = 0) -> list[rpc.RequestOp]:
    return [
        rpc.RequestOp(request_delete_range={"key": key.encode()})
        if value is None
        else rpc.RequestOp(request_put={"key": key.encode(), "value": value.encode() + PADDING * size, "lease": lease})
        for key, value in changes.items()
    ]


def _item(kv: Any) -> h.Item:
    return h.Item(kv.value.rstrip(PADDING).decode(), kv.lease, kv.create_revision, kv.mod_revision, kv.version)


def as_read(response: rpc.RangeResponse, ignored: tuple[str, ...] = ()) -> h.Read:
    items = {key: _item(kv) for kv in response.kvs if not (key := kv.key.decode()).startswith(ignored)}
    return h.Read(items, response.header.revision, time.monotonic())


def as_event(event: Any) -> h.WatchEvent:
    return h.WatchEvent(event.kv.mod_revision, event.kv.key.decode(), None if event.type else _item(event.kv).value)


class Application:
    """Writers, readers, watchers, lease holders and lock candidates. Every written value is unique."""

    def __init__(self, session: Session, seed: int) -> None:
        self.session = session
        self.history: list[h.Record] = []
        self.leases: dict[int, int] = {}  # the TTL of each lease that was ever granted
        self._random = Random(seed)
        self._numbers = itertools.count(1)
        self._abandoned: set[int] = set()
        self._revocable: list[int] = []
        self._candidates: dict[str, dict[int, int]] = {lock: {} for lock in LOCKS}  # creation revisions, by lease
        self._remembers_from = 0  # the history index of the last restart

    # -- writes and reads --------------------------------------------------------------------------------------------

    def _new_values(self, keys: Sequence[str]) -> dict[str, str | None]:
        return {key: f"v{next(self._numbers)}" for key in keys}

    def _new_keys(self, kind: str, count: int) -> list[str]:
        group = next(self._numbers)
        return [f"{PREFIX}{kind}/{group}/{n}" for n in range(count)]

    def _send(self, changes: dict[str, str | None], operations: Sequence[rpc.RequestOp], lease: int = 0) -> int:
        """Send a transaction once, and return its revision. Raises RpcError after it has recorded a failure."""
        try:
            revision = self.session.call("KV/Txn", rpc.TxnRequest(success=operations), rpc.TxnResponse).header.revision
        except grpc.RpcError as error:
            if not is_refusal(error):
                self.history.append(h.Write(changes, None, lease))
            raise
        self.history.append(h.Write(changes, revision, lease))
        return revision

    def _put_once(self, keys: Sequence[str], lease: int = 0, size: int = 0) -> int:
        changes = self._new_values(keys)
        return self._send(changes, _operations(changes, lease, size), lease)

    def put(self, keys: Sequence[str], lease: int = 0) -> None:
        for first in range(0, len(keys), MAX_OPERATIONS):
            eventually("a put", partial(self._put_once, keys[first : first + MAX_OPERATIONS], lease))

    def put_marker(self) -> int:
        """Try to write a new key. If the outcome is unknown, the checks of all other keys stay strict."""
        return self._put_once(self._new_keys("marker", 1))

    def delete_group(self, keys: Sequence[str]) -> None:
        deletion = rpc.RequestOp(request_delete_range=key_range(keys[0].removesuffix("0")))
        eventually("a deletion", lambda: self._send(dict.fromkeys(keys), [deletion]))

    def _range(self, prefix: str, **options: Any) -> rpc.RangeResponse:
        request = rpc.RangeRequest(**key_range(prefix), **options)
        return eventually("a read", lambda: self.session.call("KV/Range", request, rpc.RangeResponse))

    def read(self) -> h.Read:
        read = as_read(self._range(PREFIX), (LIVE_PREFIX,))
        self.history.append(read)
        return read

    def write_while(self, condition: Callable[[], bool]) -> None:
        """Keep writing, whether or not the cluster is available. The rate falls, so that a long wait stays cheap."""
        pause = 0.005
        while condition():
            with suppress(grpc.RpcError):
                self.put_marker()
            time.sleep(pause := min(pause * 1.1, 0.5))

    def small_writes(self) -> None:
        for _ in range(self._random.randint(5, 25)):
            keys = self._random.sample(HOT_KEYS, self._random.randint(1, 3))
            changes = self._new_values(keys) | ({keys[0]: None} if self._random.random() < 0.2 else {})
            eventually("a transaction", partial(self._send, changes, _operations(changes)))

    def burst(self) -> None:
        batches = [self._new_values([key]) for key in self._new_keys("burst", self._random.randint(30, 120))]
        requests = (rpc.TxnRequest(success=_operations(changes)) for changes in batches)
        calls = [self.session.start("KV/Txn", request, rpc.TxnResponse) for request in requests]
        revisions = [None if call.exception() else call.result().header.revision for call in calls]
        self.history += sorted(map(h.Write, batches, revisions), key=lambda write: write.revision or 0)

    def churn(self) -> None:
        """Create, update, delete and recreate a few keys, with one range deletion halfway."""
        keys = self._new_keys("churn", 12)
        for number in range(80):
            chosen = self._random.sample(keys, self._random.choice((1, 1, 3)))
            changes = self._new_values(chosen) | {key: None for key in chosen if self._random.random() < 0.4}
            eventually("a transaction", partial(self._send, changes, _operations(changes)))
            if number == 40:
                self.delete_group(keys)

    def large_transaction(self) -> None:
        """Change more keys than a flat transaction can."""
        parts = [self._new_values(self._new_keys("nested", 50)) for _ in range(3)]
        nested = [rpc.RequestOp(request_txn={"success": _operations(part)}) for part in parts]
        eventually("a nested transaction", lambda: self._send(parts[0] | parts[1] | parts[2], nested))

    def large_deletion(self) -> None:
        keys = self._new_keys("deleted", self._random.choice((MAX_OPERATIONS + 1, 200, 300, 1200)))
        self.put(keys)
        self.delete_group(keys)

    def huge_deletion(self) -> None:
        """Delete two ranges around a key that survives. No request can list all of the deleted keys."""
        first, survivor, last = self._new_keys("huge", 3)
        keys = [f"{part}/{n}{LONG_NAME}" for part in (first, last) for n in range(110)]
        self.put([survivor, *keys])
        deletions = [rpc.RequestOp(request_delete_range=key_range(f"{part}/")) for part in (first, last)]
        eventually("a deletion", lambda: self._send(dict.fromkeys(keys), deletions))

    def oversized_transaction(self) -> None:
        """Exceed etcd's default request size. Only a cluster with a higher limit accepts the transaction."""
        keys = self._new_keys("oversized", 4)
        with suppress(grpc.RpcError):
            self._put_once(keys, size=420_000)
        self.delete_group(keys)

    def compact_at(self, revision: int) -> None:
        self.history.append(h.Compaction(revision))
        with Session(self.session.endpoint, "root", self.session.password) as root:
            root.ensure("KV/Compact", rpc.CompactionRequest(revision=revision), done="has been compacted")

    # -- remembered revisions ----------------------------------------------------------------------------------------

    def _remembered(self, kind: type) -> dict[int, Any]:
        records = itertools.islice(enumerate(self.history), self._remembers_from, None)
        return {index: record for index, record in records if isinstance(record, kind)}

    def abandon_unused_leases(self) -> None:
        used = {write.lease for write in self._remembered(h.Write).values() if write.revision}
        self._abandoned |= self.leases.keys() - used

    def restart(self) -> None:
        self._remembers_from = len(self.history)
        self.history.append(h.ClientRestart())
        self.restart_candidates()

    def compare_outdated_revisions(self) -> None:
        """For each hot key, try the outdated revision that is closest to the key's revision in this cluster."""
        items, writes = self.read().items, self._remembered(h.Write).values()
        for key in filter(items.get, HOT_KEYS):
            values = {write.revision: write.changes.get(key) for write in writes if write.revision}
            if outdated := [revision for revision, value in values.items() if value not in (None, items[key].value)]:
                _, revision = min((abs(each - items[key].mod_revision), each) for each in outdated)
                request = rpc.TxnRequest(compare=[{"key": key.encode(), "target": "MOD", "mod_revision": revision}])
                response = eventually("a comparison", partial(self.session.call, "KV/Txn", request, rpc.TxnResponse))
                self.history.append(h.Comparison(key, values[revision], revision, response.succeeded))

    def resume_watches(self) -> None:
        """Resume watches from several earlier reads. A marker ends each watch, so that no timeout is needed."""
        reads = list(self._remembered(h.Read).items())
        chosen = dict([*reads[-4:], reads[int(self._random.random() * len(reads))]])
        marker = eventually("a put", self.put_marker)
        self.read()  # shows which keys have expired before the marker
        for index, read in chosen.items():
            self.history.append(eventually("watch events", partial(self._watch, index, read.revision + 1, marker)))

    def _watch(self, index: int, first: int, last: int) -> h.Watch | None:
        events: list[h.WatchEvent] = []
        if first > last:
            return h.Watch(index, events)  # etcd would silently wait for the future revision
        request = rpc.WatchRequest(create_request={**key_range(PREFIX), "start_revision": first})
        with self.session.stream("Watch/Watch", request, rpc.WatchResponse) as responses:
            for response in responses:
                if response.canceled:
                    return h.Watch(index, None) if response.compact_revision else None
                events += (each for each in map(as_event, response.events) if not each.key.startswith(LIVE_PREFIX))
                if events and events[-1].revision >= last:
                    return h.Watch(index, [event for event in events if event.revision <= last])
        return None

    # -- leases ------------------------------------------------------------------------------------------------------

    def _grant(self, ttl: int) -> int:
        lease, sent_at = self._random.randrange(1 << 60, 1 << 62), time.monotonic()
        self.session.ensure("Lease/LeaseGrant", rpc.LeaseGrantRequest(ID=lease, TTL=ttl))
        self.history.append(h.Renewal(lease, ttl, sent_at, time.monotonic()))
        self.leases[lease] = ttl
        return lease

    def _revoke(self, lease: int) -> None:
        self.session.ensure("Lease/LeaseRevoke", rpc.LeaseRevokeRequest(ID=lease), done="lease not found")
        self.history.append(h.LeaseEnd(lease))

    def _renew(self, lease: int) -> h.Renewal | None:
        request, sent_at = rpc.LeaseKeepAliveRequest(ID=lease), time.monotonic()
        with self.session.stream("Lease/LeaseKeepAlive", request, rpc.LeaseKeepAliveResponse) as responses:
            response = next(responses, None)
        return response and h.Renewal(lease, max(response.TTL, 0), sent_at, time.monotonic())

    def renew_leases(self, max_ttl: int = LONG_TTL) -> None:
        """Renew leases, including the revoked ones, which must not exist."""
        for lease, ttl in self.leases.items():
            if ttl <= max_ttl and lease not in self._abandoned:
                self.history.append(eventually("a lease renewal", partial(self._renew, lease)))

    def read_remaining_ttls(self) -> None:
        for lease in (lease for lease, ttl in self.leases.items() if ttl == MEDIUM_TTL):
            response = eventually("the remaining TTL", partial(self.session.time_to_live, lease))
            self.history.append(h.RemainingTtl(lease, response.TTL, time.monotonic()))

    def hold_medium_lease(self) -> None:
        self.put(self._new_keys("leased", 1), self._grant(MEDIUM_TTL))

    def stagger_expiries(self) -> None:
        """Make keys expire throughout the next few seconds."""
        for _ in range(3):
            for ttl in range(SHORT_TTL, SHORT_TTL + 4):
                self._abandoned.add(self.hold_short_lease(ttl))
            time.sleep(0.3)
        time.sleep(SHORT_TTL / 2)

    def hold_lease(self) -> None:
        for count in (0, 2):
            self._revocable.append(lease := self._grant(LONG_TTL))
            self.put(self._new_keys("leased", count), lease)

    def hold_short_lease(self, ttl: int = SHORT_TTL) -> int:
        lease = self._grant(ttl)
        with suppress(grpc.RpcError):  # on a slow machine, the lease may have expired already
            self._put_once(self._new_keys("expiring", 2), lease)
        return lease

    def abandon_lease(self) -> None:
        self._abandoned.add(self.hold_short_lease())

    def revoke_lease(self) -> None:
        if self._revocable:
            self._revoke(self._revocable.pop(self._random.randrange(len(self._revocable))))

    def large_revocation(self) -> None:
        lease = self._grant(LONG_TTL)
        suffix = LONG_NAME if self._random.random() < 0.2 else ""
        self.put([key + suffix for key in self._new_keys("revoked", 220)], lease)
        self._revoke(lease)

    def await_expiry(self) -> None:
        """Stop renewing the short leases, and wait for their keys to disappear."""
        self._abandoned |= {lease for lease, ttl in self.leases.items() if ttl == SHORT_TTL}
        with suppress(Stuck):  # the checker reports the remaining keys
            eventually("lease expiry", lambda: not self._range(f"{PREFIX}expiring/").kvs, 0.3)
        self.read()
        self.history += map(h.LeaseEnd, self._abandoned)

    # -- locks and elections, which use the same keys and queries ----------------------------------------------------

    def contend_for_lock(self) -> None:
        self.add_candidates(self._random.choice(LOCKS), self._random.randint(1, 3))

    def add_candidates(self, lock: str, count: int) -> None:
        for _ in range(count):
            lease = self._grant(LONG_TTL)
            self.put([f"{lock}{lease:x}"], lease)
            self._candidates.setdefault(lock, {})[lease] = self._creation_revisions(lock).get(lease, 0)

    def _creation_revisions(self, lock: str) -> dict[int, int]:
        return {kv.lease: kv.create_revision for kv in self._range(lock).kvs}

    def poll_locks(self) -> None:
        """Ask for each lock's owner, and let each candidate look for predecessors as etcd's Go client does."""
        for lock, candidates in self._candidates.items():
            if not candidates:
                continue
            created = self._creation_revisions(lock)
            oldest = min(created.values(), default=0)
            for lease in (lease for lease, revision in created.items() if revision == oldest):
                self.history.append(h.Acquisition(lock, lease, "its key has the lowest creation revision"))
            for lease, revision in candidates.items():
                if lease in created and revision <= oldest:
                    self.history.append(h.Acquisition(lock, lease, f"no key precedes its old revision {revision}"))

    def _withdraw(self, positions: slice) -> None:
        for candidates in self._candidates.values():
            for lease in list(candidates)[positions]:
                self._revoke(lease)
                del candidates[lease]

    def release_lock(self) -> None:
        self._withdraw(slice(1))

    def stop_waiting_candidates(self) -> None:
        self._withdraw(slice(1, None))

    def restart_candidates(self) -> None:
        """Let each candidate keep its key, but read the key's creation revision again."""
        for lock, candidates in self._candidates.items():
            candidates.update(self._creation_revisions(lock))
