"""Verify that an endpoint still belongs to the expected cluster, so that no request goes to a different cluster.

The cluster ID is not enough for this purpose. etcd derives the ID from the startup flags, so unrelated clusters can
have the same ID. This module therefore also keeps a fingerprint of the cluster's history. The fingerprint consists of a
few facts such as "the key /a was modified at revision 12". A cluster that contradicts one of these facts is a different
cluster. So is a cluster whose Raft log shows that it was restored from a snapshot.

The caller may have a copy of the cluster's data with the same revision numbers. In that case, this module also checks
that the cluster and the copy have the same history, by comparing their hashes.

``judge_identity`` in identity_evidence.py has the rules. The checks of ClusterIdentity differ only in how much evidence
they collect for that function. These are the main checks:

- ``verify`` is the full check. It runs before the first request to an endpoint, and again whenever the connection may
  have been replaced.
- ``txn_guard`` returns a comparison to add to each transaction, so that the check and the write are atomic.
- ``check_still_same`` runs before other writes, because gRPC can silently reconnect to a different cluster. This check
  is cheap, because it usually looks up only one key of the fingerprint.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from itertools import islice
from threading import Lock, RLock
from typing import Any, Protocol

import grpc

from pyetcd.pb import rpc_pb2 as rpc

from .client import TXN, ClusterClient
from .cluster_fingerprint import (
    MAX_CHANGES,
    ClusterFingerprint,
    ModRevisions,
    has_change,
    read_log_position,
    read_mod_revision,
)
from .endpoint_check import READS
from .errors import ClusterError, ClusterUnavailable, MemberExited, UnverifiedCluster, WrongCluster
from .identity_evidence import (
    ClusterId,
    CurrentRevision,
    Evidence,
    Identity,
    KeyDeletion,
    KeyWrite,
    LogPosition,
    NoKeys,
    RaftLog,
    SharedHistory,
    judge_identity,
)
from .member_discovery import MemberDiscovery

DELETE = 1
SharesHistory = Callable[[ClusterClient], bool | None]
"""A read-only check of whether a cluster has the expected history. It returns None if no comparison is possible."""


class IdentityStore(Protocol):
    """The interface of a state file that stores named values on disk."""

    def get(self, name: Any, default: Any = None) -> Any:
        """Return the value of ``name``, or the default."""

    def save(self, *_: Any, **values: Any) -> None:
        """Save each keyword argument on disk under its name. A value of None deletes the saved value.

        Raises OSError if the values cannot be written.
        """


class ClusterIdentity:
    """Verifies that an endpoint still belongs to the expected cluster.

    Args:
        client: The client whose endpoints are verified.
        state_file: The file in which the expected cluster's identity is saved across restarts.
        name: The name of the identity's entry in that file.
        advice: A function that returns text to append to error messages. The text tells the user what to do next.
        operation: What error messages call the running operation, such as "this migration".

    Attributes:
        mismatch: Why the cluster counts as changed, or None. A cluster has changed if a given endpoint leads to another
            cluster, and no endpoint leads to the expected one. The saved record has its message.
    """

    def __init__(
        self,
        client: ClusterClient,
        state_file: IdentityStore,
        name: str,
        shares_history: SharesHistory,
        advice: Callable[[], str],
        operation: str = "this migration",
    ) -> None:
        self.client = client
        self.state_file = state_file
        self.name = name
        self.shares_history = shares_history
        self.advice = advice
        self.operation = operation
        self._lock = Lock()
        self._verify_lock = RLock()
        self._verified: set[str] = set()
        self._discovery = MemberDiscovery(client)
        self._read(state_file.get(name, {}))
        client.identity = self

    def _read(self, record: dict[str, Any]) -> None:
        self.cluster_id = int(record["id"], 16) if record else None
        self.client.set_discovered(record.get("members", ()))
        self.revision = int(record.get("revision", 0))  # the cluster has reached at least this revision
        # Earlier versions saved these entries here, and migrate/engine/destination.py still needs them.
        self._earlier_entries = {name: record[name] for name in ("written", "strays") if name in record}
        self._log_position = LogPosition(*record["log"]) if "log" in record else None
        deleted = record.get("deleted")  # the key and the revision of the last deletion
        self._deletion = (bytes.fromhex(deleted[0]), deleted[1]) if deleted else None
        self.mismatch: WrongCluster | None = None
        self._refusal: WrongCluster | None = None
        self._failed: set[str] = set()  # the endpoints that have failed their check since any endpoint last passed it
        self.fingerprint = ClusterFingerprint(
            {bytes.fromhex(key): revision for key, revision in record.get("changes", ())}
        )

    # -- called by the client for each request -----------------------------------------------------------------------

    def is_verified(self, endpoint: str) -> bool:
        return endpoint in self._verified

    def check_request(self, endpoint: str, path: str) -> None:
        if endpoint not in self._verified:
            self._require_response(endpoint)
            with self._verify_lock:
                if endpoint not in self._verified:
                    self.verify(endpoint)
        elif path not in READS and path != TXN:
            self.check_still_same(endpoint)

    def _require_response(self, endpoint: str) -> None:
        """Raise ClusterUnavailable for a stopped member, so that threads do not take turns waiting for that member."""
        if len(self.client.all_endpoints) > 1:
            member = self.client.for_endpoint(endpoint)
            with self._recording_failure(endpoint):
                member.require_response(member.retry_timeout)

    def mark_unverified(self, endpoint: str = "") -> None:
        if endpoint:
            self._verified.discard(endpoint)
        else:
            self._verified.clear()

    def txn_guard(self) -> rpc.Compare:
        """Return a transaction condition (Compare) that guards against writing to the wrong cluster.

        The condition requires a previously seen key to still have the same mod revision. Another cluster is very
        unlikely to have the same key at the same mod revision.
        """
        # Use the newest change, because a cluster that was restored from a backup also has the older changes.
        with self._lock:
            key, revision = self.fingerprint.newest()
        change = rpc.Compare(result=rpc.Compare.EQUAL, target=rpc.Compare.MOD, key=key, mod_revision=revision)
        if not key:  # the cluster is empty
            change.key = change.range_end = b"\0"
        return change

    def record_guard_failure(self) -> None:
        """Mark all endpoints as unverified after a transaction has failed to confirm the cluster's identity.

        A transaction confirms the identity with the comparison from ``txn_guard()``, which tests one key. Call this
        method if that comparison was false. Later comparisons no longer use that key.
        """
        # Another client may have modified the key and may keep doing so. Use a different key from now on.
        with self._lock:
            self.fingerprint.retire(self.fingerprint.newest()[0])
        # The endpoint may instead belong to a different cluster now. Verify all endpoints again.
        self.mark_unverified()

    def record_write(self, operations: Sequence[rpc.RequestOp], revision: int) -> None:
        with self._lock:
            was_empty = not self.fingerprint
            for operation in operations[:-MAX_CHANGES]:  # The fingerprint has room for only a few new keys.
                self.fingerprint.retire(operation.request_put.key or operation.request_delete_range.key)
            for operation in operations[-MAX_CHANGES:]:
                put = operation.request_put
                self.fingerprint.add(
                    put.key or operation.request_delete_range.key, revision if put.key else 0, put.lease
                )
                if operation.request_delete_range.key:
                    self._deletion = operation.request_delete_range.key, revision
            self.revision = revision
        if was_empty and self.fingerprint:  # The saved record recognizes only a cluster without keys.
            with suppress(OSError):  # The periodic save reports this error.
                self.state_file.save(**self.as_dict())

    def record_event(self, event: Any) -> None:
        with self._lock:
            deleted = event.type == DELETE
            self.fingerprint.add(event.kv.key, 0 if deleted else event.kv.mod_revision, event.kv.lease)
            self.revision = max(self.revision, event.kv.mod_revision)
            if deleted:
                self._deletion = event.kv.key, event.kv.mod_revision

    def record_changes(self, changes: ModRevisions) -> None:
        with self._lock:
            for key, revision in changes.items():
                self.fingerprint.add(key, revision, 0)

    # -- startup -----------------------------------------------------------------------------------------------------

    def adopt_or_verify(self) -> None:
        """Check that all responding endpoints belong to the expected cluster.

        If there is no expected cluster yet, the cluster at the endpoint in use becomes the expected cluster.

        Raises:
            WrongCluster: If an endpoint belongs to a different cluster. When the expected cluster is first chosen, an
                endpoint that cannot be verified also causes this error.
            ClusterUnavailable, grpc.RpcError: If there is no expected cluster yet, and the endpoint in use cannot be
            queried.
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
            self.reset()
            raise
        except ClusterUnavailable:
            self.client.next_endpoint(self.client.endpoint)  # so that a retry asks another endpoint
            raise

    def _adopt_first(self) -> None:
        self.refresh()
        self.check_endpoints(strict=True)

    def check_endpoints(self, *, strict: bool = False) -> None:
        """Verify every endpoint that responds now. The other endpoints are verified when they are first used.

        Raises WrongCluster if an endpoint belongs to a different cluster. If ``strict`` is true, also raises
        WrongCluster if the identity of a responding endpoint cannot be verified.
        """
        # Without a quorum, a member that lags behind the chosen member would look like a different cluster.
        endpoints = self.client.endpoints if self.client.has_quorum else [self.client.endpoint]
        with ThreadPoolExecutor() as pool:
            list(pool.map(lambda endpoint: self._check_endpoint(endpoint, strict), endpoints))

    def _check_endpoint(self, endpoint: str, strict: bool) -> None:
        try:
            self.verify(endpoint)
        except UnverifiedCluster:
            if strict:
                raise
        except (grpc.RpcError, ClusterUnavailable):
            return

    # -- verification ------------------------------------------------------------------------------------------------

    def check_still_same(self, endpoint: str = "") -> None:
        endpoint_in_use = endpoint or self.client.endpoint
        try:
            if endpoint_in_use not in self._verified or not self._matches_fingerprint(
                self.client.for_endpoint(endpoint_in_use)
            ):
                self._require_response(endpoint_in_use)
                with self._verify_lock:
                    self.verify(endpoint_in_use)
        except ClusterError:
            self.client.next_endpoint(endpoint_in_use)
            raise

    def check_connection(self, cluster: ClusterClient) -> None:
        with self._advising():
            header = self._header(cluster)
            if not self._matches_fingerprint(cluster):
                self._require_unchanged(cluster, header, self._key_evidence(cluster))
            self._require_unchanged(cluster, header, [self._raft_log(cluster)])

    def is_contradicted_by(self, cluster: ClusterClient) -> bool:
        """Return whether ``cluster`` is provably another cluster. Unlike ``verify``, this method saves nothing."""
        try:
            header = self._header(cluster)
            self._require_unchanged(cluster, header, self._key_evidence(cluster))
            self._require_unchanged(cluster, header, [self._raft_log(cluster)])
        except WrongCluster:
            return True
        return False

    def update_mismatch(self) -> None:
        """Check the cluster now, instead of relying on the last request."""
        with suppress(grpc.RpcError, ClusterError):
            try:
                self.check_still_same()
            except WrongCluster:
                self.mark_unverified()
                self.check_endpoints()

    def _matches_fingerprint(self, cluster: ClusterClient) -> bool:
        """Check only the latest write that can still be read."""
        readable = (each for each in self._key_writes(cluster) if each.is_found is not None)
        return judge_identity(islice(readable, 1)).identity is Identity.SAME

    def verify(self, endpoint: str) -> None:
        """Check that ``endpoint`` belongs to the expected cluster, by comparing the cluster ID, revision and history.

        Raises WrongCluster if the endpoint belongs to a different cluster. Raises UnverifiedCluster if there is too
        little history to decide. For a discovered endpoint, both cases raise ClusterUnavailable instead.
        """
        self.mark_unverified(endpoint)
        if endpoint in self.client.endpoints:
            with self._advising(), self._recording_failure(endpoint):
                self._verify(endpoint)
            return
        # The user did not choose this endpoint, so another cluster there gets no password and is only an outage. A
        # cluster without any history cannot be told apart from another one.
        header = self.client.for_endpoint(endpoint).unauthenticated_header()
        if header is not None and header.cluster_id == self.cluster_id and self.revision > 1:
            with suppress(WrongCluster):
                self._verify(endpoint)
                return
        raise ClusterUnavailable(f"cannot reach or recognize the cluster at its advertised address {endpoint}")

    @contextmanager
    def _advising(self) -> Iterator[None]:
        try:
            yield
        except WrongCluster as error:
            raise type(error)(f"{error}. {self.advice()}") from None

    @contextmanager
    def _recording_failure(self, endpoint: str) -> Iterator[None]:
        try:
            yield
        except (grpc.RpcError, ClusterError) as error:
            with self._lock:
                self._failed.add(endpoint)
                if isinstance(error, WrongCluster):
                    self._refusal = error
                if self._failed.issuperset(self.client.endpoints) and not self._verified:
                    self.mismatch = self._refusal
            saved, is_unverified = self.state_file.get(self.name, {}), isinstance(self.mismatch, UnverifiedCluster)
            if self.mismatch and ("mismatch" not in saved or saved.get("unverified", False) != is_unverified):
                with suppress(OSError):  # The next failure tries again.
                    self.state_file.save(**self.as_dict())
            raise

    def _verify(self, endpoint: str) -> None:
        cluster = self.client.for_endpoint(endpoint)
        header = self._header(cluster)
        with self._verify_lock:  # Read keys from one member at a time, in case a read crashes the member.
            self._verify_history(cluster, endpoint, header)

    def _verify_history(self, cluster: ClusterClient, endpoint: str, header: rpc.ResponseHeader) -> None:
        identity = self._require_unchanged(cluster, header, self._history_evidence(cluster))
        log = self._raft_log(cluster)
        self._require_unchanged(cluster, header, [log])
        if identity is Identity.UNKNOWN:
            raise UnverifiedCluster(f"cannot verify that {endpoint} belongs to the cluster that {self.operation} uses")
        with suppress(MemberExited):
            self._update_fingerprint(cluster, log.found)
        with self._lock:
            self.mismatch = self._refusal = None
            self._failed.clear()
        with suppress(OSError):  # the previously saved record also identifies this cluster
            self.state_file.save(**self.as_dict())
        self._verified.add(endpoint)

    def _require_unchanged(
        self, cluster: ClusterClient, header: rpc.ResponseHeader, evidence: Iterable[Evidence]
    ) -> Identity:
        """Return SAME or UNKNOWN. Raises WrongCluster if the evidence shows that the cluster has changed."""
        identity, reason = judge_identity(evidence)
        if identity is Identity.CHANGED:
            raise WrongCluster(
                f"{cluster.endpoint} does not belong to the cluster that {self.operation} uses, because {reason}. The "
                f"endpoint reports cluster ID {header.cluster_id:x}, and the expected ID is {self.cluster_id or 0:x}. "
                f"The cluster at {cluster.endpoint} was not modified"
            )
        return identity

    # -- collecting evidence -----------------------------------------------------------------------------------------

    def _header(self, cluster: ClusterClient) -> rpc.ResponseHeader:
        """Return a response header from ``cluster``. Raises WrongCluster for another ID or a lower revision."""
        before = self.revision
        try:
            header = cluster.range(rpc.RangeRequest(key=b"\0", count_only=True)).header
        except grpc.RpcError:
            # A different cluster may have rejected the credentials, so get its cluster ID without logging in.
            found = cluster.unauthenticated_header()
            if found is None or found.cluster_id == self.cluster_id:
                raise
            header = found
        evidence = ClusterId(self.cluster_id, header.cluster_id), CurrentRevision(before, header.revision)
        self._require_unchanged(cluster, header, evidence)
        return header

    def _key_writes(self, cluster: ClusterClient) -> Iterator[KeyWrite]:
        """Look up the writes of the fingerprint, beginning with the latest one."""
        with self._lock:
            writes = self.fingerprint.latest_first()
        for key, revision in writes:
            yield KeyWrite(key, revision, has_change(cluster, key, revision))

    def _key_evidence(self, cluster: ClusterClient) -> Iterator[Evidence]:
        yield from self._key_writes(cluster)
        if (deletion := self._deletion) is not None:
            key, revision = deletion
            with suppress(MemberExited):
                yield KeyDeletion(key, revision, read_mod_revision(cluster, key))

    def _history_evidence(self, cluster: ClusterClient) -> Iterator[Evidence]:
        yield from self._key_evidence(cluster)
        everything = rpc.RangeRequest(key=b"\0", range_end=b"\0", limit=1, keys_only=True)
        if not (self.fingerprint or cluster.range(everything).kvs):
            yield NoKeys()
        # Hashing may time out. The next request detects a lost connection.
        with suppress(ClusterUnavailable, MemberExited):
            yield SharedHistory(
                self.shares_history(self.client.for_endpoint(cluster.endpoint, self.client.retry_timeout))
            )

    def _raft_log(self, cluster: ClusterClient) -> RaftLog:
        return RaftLog(self._log_position, read_log_position(cluster))

    # -- the saved identity ------------------------------------------------------------------------------------------

    def update_fingerprint(self, cluster: ClusterClient) -> None:
        """Update the fingerprint by which the cluster is recognized.

        The fingerprint is a small set of keys with their mod revisions. An unrelated cluster is very unlikely to have
        modified the same keys at the same revisions. This method reads the current mod revisions of the fingerprint's
        keys, and adds the cluster's first few keys.

        Raises ClusterUnavailable if the client ``cluster`` is now connected to a different cluster.
        """
        log = self._raft_log(cluster)
        if judge_identity([log]).identity is Identity.CHANGED:
            self.mark_unverified()
            raise ClusterUnavailable(f"{cluster.endpoint} now belongs to a different cluster than before")
        self._update_fingerprint(cluster, log.found)

    def _update_fingerprint(self, cluster: ClusterClient, position: LogPosition | None) -> None:
        page = cluster.range(rpc.RangeRequest(key=b"\0", range_end=b"\0", limit=MAX_CHANGES // 2, keys_only=True))
        first = {kv.key: kv.mod_revision for kv in sorted(page.kvs, key=lambda kv: not kv.lease)}
        others = {key: read_mod_revision(cluster, key) for key in list(self.fingerprint.current) if key not in first}
        if judge_identity(islice(self._key_writes(cluster), 1)).identity is Identity.CHANGED:
            raise ClusterUnavailable(f"{cluster.endpoint} now belongs to a different cluster than before")
        with self._lock:
            current = self.fingerprint.current.items()
            written = {key: revision for key, revision in current if revision > page.header.revision}
            self.fingerprint.replace(
                {**first, **{key: revision for key, revision in others.items() if revision}, **written}
            )
            self.cluster_id, self.revision = page.header.cluster_id, max(page.header.revision, *written.values(), 0)
            if position and cluster.has_quorum:  # Only a later linearizable read includes every entry up to that index.
                self._log_position = LogPosition(page.header.revision, position.raft_index)

    def stay_recognizable(self) -> None:
        if self.fingerprint and not self.fingerprint.current:
            self.check_still_same()
            self.update_fingerprint(self.client.for_endpoint(self.client.endpoint))
            with self._lock:
                if not self.fingerprint.current:  # An empty cluster is recognized by having no keys.
                    self.fingerprint.past.clear()

    def refresh(self) -> None:
        """Update the cluster's fingerprint, and save the fingerprint in the state file.

        The fingerprint identifies the cluster by a few keys and their mod revisions. Call this method periodically. A
        saved revision can no longer be checked once its key has been overwritten and the history has been compacted.
        """
        self.update_fingerprint(self.client.for_endpoint(self.client.endpoint))
        self.state_file.save(**self.as_dict())

    def discover_members(self, advertised: Mapping[str, int]) -> None:
        self._discovery.update(advertised)
        if list(self.client.discovered.values()) != self.state_file.get(self.name, {}).get("members", []):
            self.state_file.save(**self.as_dict())

    def as_dict(self) -> dict[str, Any]:
        with self._lock:
            if self.cluster_id is None:
                return {}
            changes = [[key.hex(), revision] for key, revision in self.fingerprint.all().items()]
            known = {"id": f"{self.cluster_id:x}", "revision": self.revision, "changes": changes}
            if self._log_position:
                known["log"] = list(self._log_position)
            if self.mismatch:
                known |= {"mismatch": str(self.mismatch), "unverified": isinstance(self.mismatch, UnverifiedCluster)}
            if self._deletion:
                known["deleted"] = [self._deletion[0].hex(), self._deletion[1]]
            if self.client.discovered:
                known["members"] = list(self.client.discovered.values())
            return {self.name: {**known, **self._earlier_entries}}

    def reset(self) -> None:
        """Forget which cluster the endpoints belong to, so that a different cluster can be used."""
        self.mark_unverified()
        self._read({})
        self.state_file.save(**{self.name: None})
