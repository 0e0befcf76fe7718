"""Verify that an endpoint still belongs to the expected cluster, so that no request goes to a different cluster.

The cluster ID is not enough for this purpose. etcd derives the ID from the startup flags, so unrelated clusters can
have the same ID. This module therefore also keeps a fingerprint of the cluster's history. The fingerprint consists of a
few facts such as "the key /a was modified at revision 12". A cluster that contradicts one of these facts is a different
cluster.

The caller may have a copy of the cluster's data with the same revision numbers. In that case, this module also checks
that the cluster and the copy have the same history, by comparing their hashes.

ClusterIdentity has three checks:

- ``prove`` is the full check. It runs before the first request to an endpoint, and again whenever the connection may
  have been replaced.
- ``condition`` returns a comparison to add to each transaction, so that the check and the write are atomic.
- ``check_still_same`` runs before other writes, because gRPC can silently reconnect to a different cluster. This check
  is cheap, because it usually looks up only one key of the fingerprint.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from threading import Lock, RLock
from typing import Any, Protocol

import grpc

from pyetcd.pb import rpc_pb2 as rpc

from .client import TXN, ClusterClient
from .cluster_fingerprint import MAX_CHANGES, KnownChanges, LastChanges, has_change, last_changed
from .endpoint_check import EXPIRING_RPCS, READS
from .errors import SourceError, SourceLost, UnverifiedCluster, WrongCluster
from .unexpected_writes import ForeignWrites

CHECK_VALID_SECONDS = 0.2
"""How long a check stays valid for requests whose effect expires automatically. Lease grants can be very frequent."""
DELETE = 1
SharesHistory = Callable[[ClusterClient], bool | None]
"""A read-only check of whether a cluster has the expected history. It returns None if no comparison is possible."""


class Journal(Protocol):
    """The interface of a state file that stores named values on disk."""

    def get(self, name: str, default: Any = None) -> Any:
        """Return the value of ``name``, or the default."""

    def save(self, **values: Any) -> None:
        """Save each keyword argument on disk under its name. A value of None deletes the saved value.

        Raises OSError if the values cannot be written.
        """


class ClusterIdentity:
    """Verifies that an endpoint still belongs to the expected cluster.

    Args:
        source: The client whose endpoints are verified.
        journal: The file in which the expected cluster's identity is saved across restarts.
        name: The name of the identity's entry in that file.
        advice: A function that returns text to append to error messages. The text tells the user what to do next.
        work: What error messages call the running operation, such as "this migration".
    """

    def __init__(
        self,
        source: ClusterClient,
        journal: Journal,
        name: str,
        shares_history: SharesHistory,
        advice: Callable[[], str],
        work: str = "this migration",
    ) -> None:
        self.source = source
        self.journal = journal
        self.name = name
        self.shares_history = shares_history
        self.advice = advice
        self.work = work
        self._lock = Lock()
        self._verify_lock = RLock()
        self._verified: set[str] = set()
        self._last_check = "", 0.0  # the last endpoint that was checked, and the time of the check
        self._on_foreign_overwrite: Callable[[bytes, int], None] = lambda _key, _revision: None
        self._read(journal.get(name, {}))
        source.identity = self

    def _read(self, record: dict[str, Any]) -> None:
        self.cluster_id = int(record["id"], 16) if record else None
        self.revision = int(record.get("revision", 0))  # the cluster has reached at least this revision
        self.foreign = ForeignWrites(record.get("written", 0), map(bytes.fromhex, record.get("strays", ())))
        self.known = KnownChanges({bytes.fromhex(key): revision for key, revision in record.get("changes", ())})

    # -- called by the client for each request -----------------------------------------------------------------------

    def is_verified(self, endpoint: str) -> bool:
        return endpoint in self._verified

    def admit(self, endpoint: str, path: str) -> None:
        if endpoint not in self._verified:
            with self._verify_lock:
                if endpoint not in self._verified:
                    self.prove(endpoint)
        elif path not in READS and path != TXN and not (path in EXPIRING_RPCS and self._was_recently_checked(endpoint)):
            self.check_still_same(endpoint)

    def _was_recently_checked(self, endpoint: str) -> bool:
        checked, since = self._last_check
        return checked == endpoint and time.monotonic() - since < CHECK_VALID_SECONDS

    def doubt(self, endpoint: str = "") -> None:
        self._last_check = "", 0.0
        if endpoint:
            self._verified.discard(endpoint)
        else:
            self._verified.clear()

    def condition(self) -> rpc.Compare:
        """Return a comparison that makes a transaction fail if the transaction reaches the wrong cluster.

        The comparison checks that one key still has its last known mod revision. Another cluster is very unlikely to
        have the same key at the same mod revision.
        """
        # Use the newest change, because a cluster that was restored from a backup also has the older changes.
        with self._lock:
            key, revision = self.known.newest()
        change = rpc.Compare(result=rpc.Compare.EQUAL, target=rpc.Compare.MOD, key=key, mod_revision=revision)
        if not key:  # the cluster is empty
            change.key = change.range_end = b"\0"
        return change

    def refused(self) -> None:
        """Mark all endpoints as unverified, and stop using the key that ``condition()`` currently compares.

        Call this method when the comparison from ``condition()`` was false in a transaction.
        """
        # Another client may have modified the key and may keep doing so. Use a different key from now on.
        with self._lock:
            self.known.retire(self.known.newest()[0])
        # The endpoint may instead belong to a different cluster now. Verify all endpoints again.
        self.doubt()

    def wrote(self, operations: Sequence[rpc.RequestOp], revision: int) -> None:
        overwritten = self.foreign.wrote(self.source.only(self.source.endpoint), operations, revision)
        with self._lock:
            for operation in operations:
                put = operation.request_put
                self.known.add(put.key or operation.request_delete_range.key, revision if put.key else 0, put.lease)
            self.revision = revision
        self._last_check = self.source.endpoint, time.monotonic()
        for key in sorted(overwritten):
            self._on_foreign_overwrite(key, revision)

    def on_foreign_overwrite(self, callback: Callable[[bytes, int], None]) -> None:
        self._on_foreign_overwrite = callback

    def is_foreign(self, kv: Any) -> bool:
        return kv in self.foreign

    def owns(self, revision: int) -> None:
        self.foreign = ForeignWrites(revision)

    def saw(self, event: Any) -> None:
        with self._lock:
            deleted = event.type == DELETE
            self.known.add(event.kv.key, 0 if deleted else event.kv.mod_revision, event.kv.lease)
            self.revision = max(self.revision, event.kv.mod_revision)

    def learn(self, changes: LastChanges) -> None:
        with self._lock:
            for key, revision in changes.items():
                self.known.add(key, revision, 0)

    # -- startup -----------------------------------------------------------------------------------------------------

    def settle(self) -> None:
        """Check that all responding endpoints belong to the expected cluster.

        If there is no expected cluster yet, the cluster at the endpoint in use becomes the expected cluster.

        Raises:
            WrongCluster: If an endpoint belongs to a different cluster. When the expected cluster is first chosen, an
                endpoint that cannot be verified also causes this error.
            SourceLost, grpc.RpcError: If there is no expected cluster yet, and the endpoint in use cannot be queried.
        """
        if self.cluster_id is not None:
            self.check_endpoints()
            return
        try:
            try:
                self._adopt_first()
            except UnverifiedCluster:  # the cluster was empty a moment ago and now has a key
                self._adopt_first()
        except WrongCluster:
            self.forget()
            raise
        except SourceLost:
            self.source.next_endpoint(self.source.endpoint)  # so that a retry asks another endpoint
            raise

    def _adopt_first(self) -> None:
        self.refresh()
        self.owns(self.revision)
        self.check_endpoints(strict=True)

    def check_endpoints(self, *, strict: bool = False) -> None:
        """Verify every endpoint that responds now. The other endpoints are verified when they are first used.

        Raises WrongCluster if an endpoint belongs to a different cluster. If ``strict`` is true, also raises
        WrongCluster if the identity of a responding endpoint cannot be verified.
        """
        # Without a quorum, a member that lags behind the chosen member would look like a different cluster.
        endpoints = self.source.endpoints if self.source.has_quorum else [self.source.endpoint]
        with ThreadPoolExecutor() as pool:
            list(pool.map(lambda endpoint: self._check_endpoint(endpoint, strict), endpoints))

    def _check_endpoint(self, endpoint: str, strict: bool) -> None:
        try:
            self.prove(endpoint)
        except UnverifiedCluster:
            if strict:
                raise
        except (grpc.RpcError, SourceLost):
            return

    # -- verification ------------------------------------------------------------------------------------------------

    def check_still_same(self, endpoint: str = "") -> None:
        endpoint_in_use = endpoint or self.source.endpoint
        try:
            if endpoint_in_use not in self._verified or not self._is_as_known(self.source.only(endpoint_in_use)):
                with self._verify_lock:
                    self.prove(endpoint_in_use)
        except SourceError:
            self.source.next_endpoint(endpoint_in_use)
            raise
        self._last_check = endpoint_in_use, time.monotonic()

    def _is_as_known(self, cluster: ClusterClient) -> bool:
        for key, revision in self._latest_first():
            found = has_change(cluster, key, revision)
            if found is not None:
                return found
        return False

    def prove(self, endpoint: str) -> None:
        """Check that ``endpoint`` belongs to the expected cluster, by comparing the cluster ID, revision and history.

        Raises WrongCluster if the endpoint belongs to a different cluster. Raises UnverifiedCluster if there is too
        little history to decide.
        """
        self.doubt(endpoint)
        cluster, before = self.source.only(endpoint), self.revision
        header = self._header(cluster, endpoint)
        if header.revision < before:
            raise self._wrong_cluster(
                endpoint,
                header,
                f"the endpoint is at revision {header.revision}, but the expected cluster had already reached "
                f"revision {before}",
            )
        recognized = self._has_known_change(cluster, endpoint, header) or self._is_empty(cluster)
        shares = self._shares(endpoint)
        if shares is False:
            raise self._wrong_cluster(
                endpoint, header, "the endpoint's revision history does not match the history of the expected cluster"
            )
        if not (recognized or shares):
            raise UnverifiedCluster(
                f"cannot verify that {endpoint} belongs to the cluster that {self.work} uses. {self.advice()}"
            )
        self.remember(cluster)
        with suppress(OSError):  # the previously saved record also identifies this cluster
            self.journal.save(**self.record())
        self._verified.add(endpoint)

    def _header(self, cluster: ClusterClient, endpoint: str) -> rpc.ResponseHeader:
        """Return a response header from ``endpoint``. Raises WrongCluster if its cluster ID is not the expected ID."""
        try:
            header = cluster.range(rpc.RangeRequest(key=b"\0", count_only=True)).header
        except grpc.RpcError:
            # A different cluster may have rejected the credentials, so get its cluster ID without logging in.
            found = cluster.unauthenticated_header()
            if found is None or found.cluster_id == self.cluster_id:
                raise
            header = found
        if self.cluster_id is not None and header.cluster_id != self.cluster_id:
            raise self._wrong_cluster(endpoint, header, "the cluster IDs differ")
        return header

    def _has_known_change(self, cluster: ClusterClient, endpoint: str, there: rpc.ResponseHeader) -> bool:
        """Return whether the history of ``cluster`` contains a key change that was seen in the expected cluster.

        Args:
            cluster: The client for the endpoint to check.
            endpoint: The endpoint's address, for the error message.
            there: The endpoint's response header, for the error message.

        Returns:
            True if the history contains at least one such change. False if no change could be checked, for example
            because the revisions are compacted.

        Raises:
            WrongCluster: If the history of ``cluster`` lacks a change that it should contain.
        """
        recognized = False
        for key, revision in self._latest_first():
            found = has_change(cluster, key, revision)
            if found is False:
                text = key.decode("utf-8", "backslashreplace")
                raise self._wrong_cluster(
                    endpoint,
                    there,
                    f"the revision histories differ. The key {text} changed at revision {revision} in the expected "
                    "cluster, but not at this endpoint",
                )
            recognized = recognized or found is True
        return recognized

    def _is_empty(self, cluster: ClusterClient) -> bool:
        """Return True if ``cluster`` has no keys and the fingerprint of the expected cluster is also empty.

        The identity check accepts such a cluster, because the cluster has no data that a write could damage.
        """
        everything = rpc.RangeRequest(key=b"\0", range_end=b"\0", limit=1, keys_only=True)
        return not (self.known or cluster.range(everything).kvs)

    def _shares(self, endpoint: str) -> bool | None:
        try:
            return self.shares_history(self.source.only(endpoint, self.source.patience))
        except SourceLost:  # hashing may time out, and the next request detects a lost connection anyway
            return None

    def _latest_first(self) -> list[tuple[bytes, int]]:
        with self._lock:
            return self.known.latest_first()

    def _wrong_cluster(self, endpoint: str, there: rpc.ResponseHeader, found: str) -> WrongCluster:
        return WrongCluster(
            f"{endpoint} does not belong to the cluster that {self.work} uses, because {found}. The endpoint reports "
            f"cluster ID {there.cluster_id:x}, and the expected ID is {self.cluster_id or 0:x}. The cluster at "
            f"{endpoint} was not modified. {self.advice()}"
        )

    # -- the saved identity ------------------------------------------------------------------------------------------

    def remember(self, cluster: ClusterClient) -> None:
        """Update the fingerprint by which the cluster is recognized.

        The fingerprint is a small set of keys with their mod revisions. An unrelated cluster is very unlikely to have
        modified the same keys at the same revisions. This method reads the current mod revisions of the fingerprint's
        keys, and adds the cluster's first few keys.

        Raises SourceLost if the client ``cluster`` is now connected to a different cluster.
        """
        page = cluster.range(rpc.RangeRequest(key=b"\0", range_end=b"\0", limit=MAX_CHANGES // 2, keys_only=True))
        first = {kv.key: kv.mod_revision for kv in sorted(page.kvs, key=lambda kv: not kv.lease)}
        others = {key: last_changed(cluster, key) for key in list(self.known.standing) if key not in first}
        if any(has_change(cluster, *each) is False for each in self._latest_first()[:1]):
            raise SourceLost(
                f"{cluster.endpoint} now belongs to a different cluster than when its identity was last checked"
            )
        with self._lock:
            standing = self.known.standing.items()
            written = {key: revision for key, revision in standing if revision > page.header.revision}
            self.known.replace({**first, **{key: revision for key, revision in others.items() if revision}, **written})
            self.cluster_id, self.revision = page.header.cluster_id, max(page.header.revision, *written.values(), 0)

    def refresh(self) -> None:
        """Read the current mod revisions of the keys that identify the cluster, and save those revisions on disk.

        The caller must call this method periodically. Once a key is overwritten and its history is compacted, the saved
        revision can no longer identify the cluster.
        """
        self.remember(self.source.only(self.source.endpoint))
        self.journal.save(**self.record())

    def record(self) -> dict[str, Any]:
        with self._lock:
            if self.cluster_id is None:
                return {}
            changes = [[key.hex(), revision] for key, revision in self.known.all().items()]
            foreign = {"written": self.foreign.written, "strays": [key.hex() for key in list(self.foreign.keys)]}
            known = {"id": f"{self.cluster_id:x}", "revision": self.revision, "changes": changes}
            return {self.name: {**known, **foreign}}

    def forget(self) -> None:
        """Discard the known identity, so that a different cluster can be used."""
        self.doubt()
        self._read({})
        self.journal.save(**{self.name: None})
