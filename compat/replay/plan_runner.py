"""Run the steps of a traffic replay in order on the server under test.

After each step, that server must be at the same revision as the original server was at that point in the recording.
"""

from __future__ import annotations

from collections.abc import Iterable

from pyetcd.conformance.case_format.compare import Difference
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.traffic_recording.records import FinalHash, UnaryCall

from ..traffic_analysis.client_identity import ClientIdentity
from ..traffic_analysis.decoded_call import DecodedCall
from . import infer_cluster_state
from .leases import Leases
from .plan.ordering import RACED_WITH_WRITE
from .plan.planner import Plan
from .plan.steps import Compaction, LeasesEnded, Phase, ReplayPosition, Step
from .replay_state import ReplayState, ReplayStopped
from .requests import RACED_WITH_LEASE, RequestReplayer
from .server_under_test.connection import Candidate
from .server_under_test.process import Snapshot
from .verdict_counts import Results
from .watch_comparison import CLIENT_LIMIT
from .watches import WatchReplayer
from .writes_from_watch_events import rebuild

DRAIN_INTERVAL = 64
"""The number of steps or rebuilt revisions after which the watch events that have arrived are compared."""


class PlanRunner:
    """Runs the steps of a replay on the server under test, and counts the result of each request in ``results``."""

    def __init__(
        self,
        plan: Plan,
        candidate: Candidate,
        snapshot: Snapshot,
        results: Results,
        show_values: bool,
        recorded_version: str,
    ) -> None:
        self._index, self._candidate, self._results = plan.index, candidate, results
        self._state = ReplayState(snapshot.revision, snapshot.compacted, plan.index.last_compaction, show_values)
        self._state.recorded_version = recorded_version
        self._state.needs_fragments = plan.index.has_fragments and plan.index.largest_watch_response <= CLIENT_LIMIT
        candidate.is_quota_uncertain = plan.index.is_quota_uncertain
        if candidate.translation:
            candidate.translation.lease_before = plan.index.lease_before
        self._leases = Leases(candidate, plan.index, snapshot.leases)
        self._requests = RequestReplayer(candidate, self._leases, plan.index, self._state)
        self._watches = WatchReplayer(candidate, plan, self._state, results, self._requests.is_auth_certain)
        self._postponed: list[DecodedCall] = []

    def run(self, steps: Iterable[Step]) -> None:
        problem = ""
        try:
            for number, step in enumerate(steps):
                self._run_step(step)
                if number % DRAIN_INTERVAL == 0:
                    self._watches.drain()
            while self._postponed:
                self._advance_to(self._state.revision + 1)
        except ReplayStopped as stopped:
            problem = f"The replay stopped at revision {self._state.revision}, because {stopped}."
        finally:
            self._watches.close()
        if self._state.new_fields:
            self._results.notes.append(
                f"The server under test sends fields that did not exist in etcd {self._state.recorded_version}: "
                f"{', '.join(sorted(self._state.new_fields))}. Clients of that version ignore these fields."
            )
        if self._state.split_revisions:
            self._results.notes.append(
                "The server under test cannot delete several keys in one revision, as etcd does when a lease expires. "
                "The replay deleted those keys one at a time."
            )
        if problem:
            self._results.stop(problem)
        elif self._state.has_lost_values and not self._results.differences:
            self._results.stop(
                "The server under test rejected a write that the replay had reconstructed from watch events. The "
                "replay repeated the write with empty values and continued. The original values may be too large, "
                "so check that server's request size limit."
            )

    def _run_step(self, step: Step) -> None:
        position, action = step
        if isinstance(action, UnaryCall):
            self._run_call(position, DecodedCall(action))
            return
        self._advance_to(position.revision)
        if isinstance(action, Compaction):
            self._compact(action.revision)
        elif isinstance(action, LeasesEnded):
            self._leases.revoke_if_empty(action.leases)
        elif isinstance(action, FinalHash):
            self._check_hash(action)
        else:
            self._watches.replay(action)

    def _run_call(self, position: ReplayPosition, exchange: DecodedCall) -> None:
        if position.phase != Phase.READ:
            self._advance_to(position.revision - 1)
            if self._state.revision < position.revision and self._creates_revision(exchange, position.revision):
                self._requests.prepare(exchange)
                self._send(exchange, position.revision)
                return
        self._advance_to(position.revision)
        if position.phase == Phase.WRITE:  # Two responses claim this revision, and a second write would shift the rest.
            self._results.resolve_pending(exchange.call.origin, exchange.rpc, RACED_WITH_WRITE)
        else:
            self._send_or_postpone(exchange)

    def _creates_revision(self, exchange: DecodedCall, revision: int) -> bool:
        """Return whether replaying the recorded request ``exchange`` now would reproduce the given revision.

        Only LeaseRevoke requests are checked, and the result is True for all other requests. The keys that were
        deleted at ``revision`` must have belonged to the lease in the recording.
        """
        if exchange.rpc != "Lease.LeaseRevoke":
            return True
        return bool(self._leases.owner_of_deleted_keys(revision) == exchange.request.ID)

    def _send_or_postpone(self, exchange: DecodedCall) -> None:
        """Replay a recorded request that creates no revision, such as a read.

        The recorded response can depend on leases and lock holders. There are three cases:

        - If the server under test has those leases and lock holders, the request is sent now.
        - If not, and the request may have run at a later revision in the recording, the request is postponed.
        - Otherwise, the request is not sent, and the report counts it as "undecided".
        """
        self._candidate.last_failure = ""
        if self._requests.prepare(exchange):
            if exchange.rpc == "KV.Compact" and exchange.request.revision > self._state.compacted:
                self._watches.catch_up()
            self._send(exchange, self._state.revision)
        elif self._requests.can_postpone(exchange):
            self._postponed.append(exchange)
        else:
            self._report_failure()
            reason = RACED_WITH_WRITE if exchange.rpc in infer_cluster_state.WAITING_RPCS else RACED_WITH_LEASE
            self._results.resolve_pending(exchange.call.origin, exchange.rpc, reason)

    def _send(self, exchange: DecodedCall, expected: int) -> None:
        """Replay one recorded request, and record whether the new response matches the recorded response.

        Raises ReplayStopped if the revision of the server under test is higher than ``expected`` after the request.
        """
        verdict = self._requests.replay(exchange, expected)
        key = exchange.key if verdict else b""
        self._results.resolve_pending(exchange.call.origin, exchange.rpc, verdict, expected, key)
        revision = expected if verdict == [] else self._candidate.revision()
        if revision > expected:
            raise ReplayStopped(
                f"a {exchange.rpc} request changed data on the server under test, but changed no data during the "
                "recording"
            )
        if revision > self._state.revision:
            self._on_revision_reached(revision)

    def _advance_to(self, revision: int) -> None:
        """Bring the server under test up to ``revision``, by recreating each missing revision from recorded events."""
        while self._state.revision < revision:
            events = self._index.events(self._state.revision + 1)
            self._results.has_unchecked_puts |= any(event.type == event.PUT for event in events)
            if not self._expire(self._state.revision + 1):
                rebuild(events, self._candidate, self._leases, self._state)
            self._results.rebuilt += 1
            self._results.lock_writes += self._index.claim_lock_write(events)
            self._on_revision_reached(self._state.revision + 1)
            if self._results.rebuilt % DRAIN_INTERVAL == 0:
                self._watches.drain()

    def _expire(self, revision: int) -> bool:
        """Create ``revision`` by revoking a lease, if it deletes exactly the lease's keys. Return whether it did.

        A client may have deleted the keys without the lease expiring. Revoking the lease is harmless even then, because
        the replay grants the lease again as soon as the recording shows that the lease still exists.
        """
        lease = self._leases.owner_of_deleted_keys(revision)
        if not lease:
            return False
        deleted, attached = self._index.deleted_keys(revision), self._leases.keys(lease)
        if attached is None:
            self._report_unchecked_expiry()
            return False
        name = "Lease.LeaseTimeToLive"
        if not set(deleted) <= set(attached):
            found = Difference("keys", "the lease has the key", "the key is missing")
        elif remaining := set(attached) - set(deleted):
            if any(self._leases.lease_before(key, revision) == lease for key in remaining):
                return False
            found = Difference("keys", "the lease has no further keys", "the lease has further keys")
        elif attached != deleted:  # An expiry deletes keys in ascending order.
            return False
        elif not self._leases.revoke(lease):
            self._report_unchecked_expiry()
            return False
        elif self._candidate.revision() >= revision:
            return True
        else:
            name, found = "Lease.LeaseRevoke", Difference("keys", "the lease's keys are deleted", "the keys remain")
        self._results.add_differences(ClientIdentity("(lease expiry)"), name, [found], revision, deleted[0])
        return False

    def _report_unchecked_expiry(self) -> None:
        """Excuse only a server with its own storage, because Kubernetes neither reads nor revokes a lease."""
        note = f"Lease expiry was not checked, because {self._candidate.last_failure}."
        if not self._candidate.translation:
            self._report_failure()
        elif note not in self._results.notes:
            self._results.notes.append(note)

    def _report_failure(self) -> None:
        """Mark the replay as incomplete if the server under test has rejected a request that prepares a comparison."""
        problem = f"Some requests could not be compared, because {self._candidate.last_failure}."
        if self._candidate.last_failure and problem not in self._results.problems:
            self._results.problems.append(problem)

    def _on_revision_reached(self, revision: int) -> None:
        self._state.revision = revision
        postponed, self._postponed = self._postponed, []
        for exchange in postponed:
            self._send_or_postpone(exchange)

    def _compact(self, revision: int) -> None:
        if revision > self._state.compacted:
            self._watches.catch_up()
            if self._candidate.send_as_root("KV.Compact", rpc.CompactionRequest(revision=revision)) is not None:
                self._state.compacted = revision
            else:
                self._report_failure()

    def _check_hash(self, recorded: FinalHash) -> None:
        """Compare the HashKV result of the server under test with the hash from the end of the recording.

        The hash covers the entire history, so it also detects differences in values that no request has read.
        """
        if self._candidate.translation is not None:
            self._results.notes.append("The final hashes were not compared, because the server has its own storage.")
            return
        self._compact(recorded.compacted)
        actual = self._candidate.send_as_root("Maintenance.HashKV", rpc.HashKVRequest(revision=recorded.revision))
        if actual is None or max(0, actual.compact_revision) != recorded.compacted or self._state.has_lost_values:
            self._results.notes.append(
                "The hashes of the final data could not be compared, because the server under test returned no hash, "
                "reported a different compact revision, or rejected a write."
            )
            return
        self._results.has_compared_hash = True
        if actual.hash != recorded.hash:
            found = [Difference("hash", str(recorded.hash), str(actual.hash))]
            self._results.add_differences(
                ClientIdentity("(final data)"), "Maintenance.HashKV", found, recorded.revision, b""
            )
