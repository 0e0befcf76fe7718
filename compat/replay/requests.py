"""Send a recorded request to the server under test, and compare the response with the recorded response."""

from __future__ import annotations

from pyetcd.conformance.case_format.compare import Difference
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.traffic_recording.records import UnaryCall
from pyetcd.traffic_recording.redaction import REDACTED_LONG

from ..traffic_analysis.decoded_call import DecodedCall
from . import infer_cluster_state
from .comparison import (
    OK,
    clear_new_fields,
    extended_ttl,
    message_differences,
    normalize,
    recorded_status,
    status_differences,
)
from .leases import Leases
from .plan.ordering import RACED_WITH_COMPACTION, RACED_WITH_WRITE, needed_compaction
from .plan.recording_index import RecordingIndex
from .plan.steps import Undecided
from .replay_state import AUTH_UNKNOWN, ReplayState
from .server_under_test.connection import ROOT, Candidate, Outcome, user_of
from .verdict_counts import Verdict

RACED_WITH_LEASE = Undecided("a lease was granted, was revoked or expired while the request was running")
UNHEALTHY = Undecided("during the recording, the member reported an alarm or had no leader")
NO_SUCH_USER = Undecided("the user who sent the request does not exist on the server under test")
WITH_PASSWORD = ("Auth.Authenticate", "Auth.UserAdd", "Auth.UserChangePassword")


class RequestReplayer:
    """Replays the requests that are not part of a watch stream."""

    def __init__(self, candidate: Candidate, leases: Leases, index: RecordingIndex, state: ReplayState) -> None:
        self._candidate, self._leases, self._index, self._state = candidate, leases, index, state
        self._has_auth_diverged = False
        self._grants: dict[tuple[int, bool], rpc.LeaseGrantResponse] = {}

    def is_auth_certain(self, call: UnaryCall) -> bool:
        """Return whether the server under test is known to have the same users and roles as when ``call`` was recorded.

        The result is False in two cases:

        - The recording does not show which permissions were in effect for ``call``.
        - A change to users or roles has succeeded in the recording and failed in the replay, or the reverse.
        """
        return not self._has_auth_diverged and self._index.is_auth_certain(call)

    def prepare(self, exchange: DecodedCall) -> bool:
        """Grant or revoke leases on the server under test, as needed to replay the recorded request ``exchange``.

        Return whether the server can now give the recorded response. The result is False if a lease has different keys
        than in the recording, or if a lock has a different holder.
        """
        if exchange.rpc == "KV.Range" or (exchange.rpc == "KV.Put" and not exchange.request.lease):
            return True
        leases, is_success = infer_cluster_state.leases_of(exchange), exchange.response is not None
        if infer_cluster_state.reports_missing_lease(exchange) or (exchange.rpc == "Lease.LeaseGrant" and is_success):
            return self._leases.revoke_if_empty(leases)
        if exchange.rpc == "Lease.LeaseLeases" and is_success:
            listed = {lease.ID for lease in exchange.response.leases}
            self._leases.ensure(listed)
            return self._leases.revoke_if_empty(self._leases.ttls.keys() - listed) or not self.can_postpone(exchange)
        self._leases.ensure(leases)
        if (
            exchange.rpc == "Lease.LeaseTimeToLive"
            and is_success
            and exchange.request.keys
            and self.can_postpone(exchange)
        ):
            return self._leases.keys(exchange.request.ID) in (None, sorted(exchange.response.keys))
        return not (exchange.rpc in infer_cluster_state.WAITING_RPCS and is_success) or self._holds_lock(exchange)

    def can_postpone(self, exchange: DecodedCall) -> bool:
        """Return whether the recorded request ``exchange`` may be replayed at a later revision instead of now.

        A recording does not always show the exact revision at which a request ran. For example, a request may have run
        at any revision from 5 to 7. The result is then True until the replay reaches revision 7.
        """
        return self._state.revision < min(self._index.last, self._index.latest_possible(exchange.call.time))

    def _holds_lock(self, exchange: DecodedCall) -> bool:
        """Return whether the server under test would grant a recorded Lock or Campaign request without waiting.

        The server does not wait if the request's key already holds the lock or leads the election.
        """
        request, response = exchange.request, exchange.response
        first = rpc.RangeRequest(key=request.name + b"/", range_end=request.name + b"0", limit=1)
        first.sort_order, first.sort_target = rpc.RangeRequest.ASCEND, rpc.RangeRequest.CREATE
        found = self._candidate.send_as_root("KV.Range", first)
        expected = (response.key, b"") if exchange.rpc == "Lock.Lock" else (response.leader.key, request.value)
        return found is not None and [(kv.key, kv.value) for kv in found.kvs] == [expected]

    def replay(self, exchange: DecodedCall, revision: int) -> Verdict:
        """Send a recorded request to the server under test, and compare the response with the recorded response.

        The caller must call ``prepare`` first. ``revision`` is the revision that the new response must have in its
        header. It can differ from the recorded revision.

        Return the list of differences, which is empty if the responses match. If the responses cannot be compared,
        return an Undecided that gives the reason.
        """
        if undecided := self._reason_not_to_send(exchange):
            if undecided is NO_SUCH_USER and self._proves_that_user_exists(exchange):
                return [Difference("login", "the user is logged in", "the user cannot log in")]
            return undecided
        grant_differences = self._compare_original_grant(exchange)
        outcome = self._candidate.send(exchange.rpc, self._adapt_request(exchange), user_of(exchange.call.origin))
        if outcome.response is not None:
            self._note_success(exchange)
        differences = status_differences(recorded_status(exchange.call), outcome.status)
        if not differences and outcome.response is not None:
            normalize(exchange.rpc, exchange.response, outcome.response, revision)
            version = self._state.recorded_version
            self._state.new_fields.update(clear_new_fields(exchange.rpc, exchange.response, outcome.response, version))
            differences = message_differences(exchange.response, outcome.response, self._state.show_values)
        if not differences:
            return grant_differences
        verdict = self._find_race(
            exchange, outcome, {each.path for each in differences}
        ) or self._state.filter_differences(differences)
        if infer_cluster_state.changes_auth(exchange.rpc) and (exchange.response is None) != (outcome.response is None):
            self._has_auth_diverged = True
        return verdict

    def _proves_that_user_exists(self, exchange: DecodedCall) -> bool:
        call = exchange.call
        was_authorized = not call.code and exchange.rpc in ("KV.Range", "KV.Put", "KV.DeleteRange")
        return was_authorized and self.is_auth_certain(call)

    def _compare_original_grant(self, exchange: DecodedCall) -> list[Difference]:
        """Compare the ID and the TTL of a lease grant, which ``_adapt_request`` replaces.

        The unchanged request is sent once for each TTL, and its lease is revoked at once. That creates no revision.
        """
        if exchange.rpc != "Lease.LeaseGrant" or exchange.response is None:
            return []
        kind = exchange.request.TTL, bool(exchange.request.ID)
        if kind not in self._grants:
            outcome = self._candidate.send(exchange.rpc, exchange.call.request, ROOT)
            if outcome.response is None:
                return status_differences(OK, outcome.status)
            self._grants[kind] = outcome.response
            self._leases.revoke(outcome.response.ID)
            if exchange.request.ID not in (0, outcome.response.ID):
                return [Difference("ID", str(exchange.request.ID), str(outcome.response.ID))]
        granted, ttl = self._grants[kind], exchange.response.TTL
        if not granted.ID:
            return [Difference("ID", str(exchange.response.ID), "0")]
        return [] if ttl == granted.TTL else [Difference("TTL", str(ttl), str(granted.TTL))]

    def _reason_not_to_send(self, exchange: DecodedCall) -> Undecided | None:
        """Return why the server under test cannot reproduce a recorded request's result.

        Return None if no such reason is known.
        """
        call, compacted = exchange.call, self._state.compacted
        if not self._candidate.can_act_as(user_of(call.origin)):
            return NO_SUCH_USER
        if exchange.rpc == "Auth.Authenticate" and not (call.code or self._candidate.has_auth):
            return AUTH_UNKNOWN
        if infer_cluster_state.is_auth_error(call.error) and not exchange.rpc.startswith("Auth."):
            if not self._candidate.has_auth or (
                infer_cluster_state.could_write(exchange) and not self.is_auth_certain(call)
            ):
                return AUTH_UNKNOWN
        elif "has been compacted" in call.error and needed_compaction(exchange) > compacted:
            return RACED_WITH_COMPACTION
        return None

    def _adapt_request(self, exchange: DecodedCall) -> bytes:
        """Return the serialized request, modified so that the server under test can give the recorded response.

        - A request that let the server choose a lease ID gets the ID that was chosen in the recording.
        - A lease grant gets a longer TTL, so that the lease does not expire during the replay.
        - Recordings contain no passwords, so a request that needs a password gets the replay's own password. That
          password exceeds bcrypt's length limit if the original password did.
        """
        name, response = exchange.rpc, exchange.response
        if name == "Lease.LeaseGrant" and response is not None:
            return rpc.LeaseGrantRequest(ID=response.ID, TTL=extended_ttl(response.TTL)).SerializeToString()
        if name not in WITH_PASSWORD and not (name in infer_cluster_state.WAITING_RPCS and response is not None):
            return exchange.call.request
        request = type(exchange.request).FromString(exchange.call.request)
        if name in infer_cluster_state.WAITING_RPCS:
            (request.lease,) = infer_cluster_state.leases_of(exchange)
        elif name == "Auth.Authenticate":
            is_wrong = "authentication failed" in exchange.call.error
            request.password = "wrong" if is_wrong else self._candidate.password_of(request.name)
        else:
            request.password, request.hashedPassword = self._new_password(exchange), ""
            # Users with a client certificate also need a password, because the candidate runs without TLS.
            if name == "Auth.UserAdd" and (request.name == ROOT or request.name in self._index.users):
                request.ClearField("options")
        return bytes(request.SerializeToString())

    def _new_password(self, exchange: DecodedCall) -> str:
        is_long = exchange.request.password == REDACTED_LONG and not exchange.request.hashedPassword
        is_hashed = exchange.rpc != "Auth.UserAdd" or not exchange.request.options.no_password
        return self._candidate.password + (REDACTED_LONG if is_long and is_hashed else "")

    def _note_success(self, exchange: DecodedCall) -> None:
        name = exchange.rpc
        if name == "Lease.LeaseGrant" and exchange.response is not None:
            self._leases.ttls[exchange.response.ID] = exchange.response.TTL
        elif name == "Lease.LeaseRevoke":
            self._leases.ttls.pop(exchange.request.ID, None)
        elif name == "KV.Compact":
            self._state.compacted = max(self._state.compacted, exchange.request.revision)
        elif infer_cluster_state.changes_auth(name):
            self._candidate.note_auth_change(name)
            if name in WITH_PASSWORD:
                self._candidate.changed_passwords[exchange.request.name] = self._new_password(exchange)

    def _find_race(self, exchange: DecodedCall, outcome: Outcome, fields: set[str]) -> Undecided | None:
        """Check whether a concurrent change during the recording can explain why two responses differ.

        If so, return an Undecided, which counts as neither a match nor a mismatch. Otherwise, return None.

        ``exchange`` holds the recorded response, and ``outcome`` holds the response of the server under test.
        ``fields`` names the response fields that differ.
        """
        name, call, actual, error = exchange.rpc, exchange.call, outcome.response, outcome.status.text or ""
        is_about_auth = name.startswith("Auth.") or infer_cluster_state.is_auth_error(call.error + error)
        if is_about_auth and not self.is_auth_certain(call):
            return AUTH_UNKNOWN
        if name == "Maintenance.HashKV" and self._compaction_explains_hash(exchange, outcome, fields):
            return RACED_WITH_COMPACTION
        if actual is None or exchange.response is None:
            oldest = min(infer_cluster_state.requested_revisions(exchange), default=0)
            if "has been compacted" in error and 0 < oldest < self._state.compacted + (name == "KV.Compact"):
                return RACED_WITH_COMPACTION
            depends_on_keys = is_about_auth and name.startswith("Lease.")
            return RACED_WITH_WRITE if depends_on_keys and self._overlaps_write(call) else None
        if name.startswith("Maintenance.") and fields <= {"errors", "alarms"}:
            return None if getattr(actual, min(fields)) else UNHEALTHY
        if name == "Lease.LeaseLeases" and fields <= {"leases", "leases.ID"}:
            return RACED_WITH_LEASE if {lease.ID for lease in actual.leases} == self._leases.ttls.keys() else None
        granted = {"Lease.LeaseKeepAlive": "TTL", "Lease.LeaseTimeToLive": "grantedTTL"}.get(name, "")
        if granted in fields and fields <= {"TTL", "grantedTTL"}:
            ttl = getattr(actual, granted)  # A client can reuse the ID of a lease with another TTL.
            return RACED_WITH_LEASE if ttl == self._leases.ttls.get(exchange.request.ID) else None
        if name == "Lease.LeaseTimeToLive" and fields == {"keys"} and self._overlaps_write(call):
            return RACED_WITH_WRITE
        return None

    def _compaction_explains_hash(self, exchange: DecodedCall, outcome: Outcome, fields: set[str]) -> bool:
        """Return whether compaction explains why the recorded and the replayed HashKV results differ.

        A server keeps the hashes of its recent compactions in memory. One server can therefore still return the hash of
        a compacted revision while the other server cannot. The server without the hash fails the request, or responds
        with a different ``compact_revision``. See docs/protocol/maintenance.md#remembered-hashes.

        Args:
            exchange: The recorded request and response.
            outcome: The result from the server under test.
            fields: The names of the fields that differ between the two results.
        """
        is_compacted, actual = 0 < exchange.request.revision <= self._state.compacted, outcome.response
        if "status" in fields:
            return is_compacted and "has been compacted" in f"{exchange.call.error} {outcome.status.text}"
        return "compact_revision" in fields and (
            is_compacted or max(0, actual.compact_revision) == self._state.compacted
        )

    def _overlaps_write(self, call: UnaryCall) -> bool:
        return self._index.revision_seen_by(call.began) != self._index.latest_possible(call.time)
