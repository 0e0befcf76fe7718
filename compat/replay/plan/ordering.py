"""Decide at which point in the replay each recorded request is sent.

docs/concepts/how-replay-works.md#ordering-rules describes the rules.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Protocol

from pyetcd.conformance.case_format.schema import RPCS

from ...traffic_analysis.decoded_call import DecodedCall
from .. import infer_cluster_state
from .steps import Phase, ReplayPosition, Skipped, Undecided, read_position

EXACT_HEADERS = {
    "KV.Range", "KV.RangeStream", "KV.DeleteRange", "KV.Txn", "Election.Leader", "Maintenance.HashKV",
}  # fmt: skip
"""The reads whose header has the revision that they read."""
CLAIMS = {"Lease.LeaseRevoke", "Lock.Unlock", "Election.Resign"}
NOT_REPLAYED = {
    "Cluster.MemberAdd", "Cluster.MemberRemove", "Cluster.MemberUpdate", "Cluster.MemberPromote", "Maintenance.Hash",
    "Maintenance.MoveLeader", "Maintenance.Downgrade", "Maintenance.Snapshot", "Maintenance.Defragment",
}  # fmt: skip

NO_OUTCOME = Skipped("the request had no response, or failed with a transient error")
UNKNOWN_USER = Skipped("the original request was denied, and the recording does not show which user sent the request")
BEFORE_SNAPSHOT = Skipped("the request ran before the snapshot that the replay starts from")
AFTER_LAST_REVISION = Skipped("the request ran after the last data change that the recording contains")
MALFORMED = Skipped("the request is malformed")
NOT_AN_RPC = Skipped("the request is not part of the v3 API")
RACED_WITH_COMPACTION = Undecided("the request ran concurrently with a compaction")
RACED_WITH_WRITE = Undecided("the request ran concurrently with a write that could change its outcome")


class RecordingLookup(Protocol):
    """The interface through which the ordering rules look up facts about a recording.

    Attributes:
        first: The revision of the snapshot that the recording starts from.
        last: The last recorded revision.
        compacted: The compact revision of the snapshot.
    """

    first: int
    last: int
    compacted: int

    def revision_seen_by(self, time: float) -> int:
        """Return the highest revision that any response or event had reported by ``time``."""

    def latest_possible(self, time: float) -> int:
        """Return the highest revision that may have existed at ``time``."""

    def deleted_keys(self, revision: int) -> list[bytes]:
        """Return the keys that were deleted in ``revision``, or an empty list if that revision contains a put.

        The replay uses this method to find out whether an Unlock, Resign or LeaseRevoke request created the revision.
        Those requests only delete keys.
        """

    def compaction_position(self, revision: int) -> ReplayPosition | None:
        """Return the replay position of the first compaction to ``revision`` or higher.

        Return None if there is no such compaction.
        """


def position_request(exchange: DecodedCall, index: RecordingLookup) -> ReplayPosition | Skipped | Undecided:
    """Return the position of a request in the replay, or the reason why the request cannot be replayed."""
    if skipped := reason_to_skip(exchange):
        return skipped
    if exchange.response is None or infer_cluster_state.reports_missing_lease(exchange):
        position = _position_error(exchange, index)
    else:
        position = _position_response(exchange, index)
    if isinstance(position, Undecided):
        return position
    if position.revision > index.last:
        return AFTER_LAST_REVISION
    if position.revision < index.first + (position.phase == Phase.WRITE):
        return BEFORE_SNAPSHOT
    return position


def reason_to_skip(exchange: DecodedCall) -> Skipped | None:
    """Return the reason why a request must not be replayed, or None if it can be replayed.

    Skipping a request loses no writes, because the replay re-creates them from the recorded watch events.
    """
    call = exchange.call
    if exchange.request is None:
        return MALFORMED if exchange.rpc in RPCS else NOT_AN_RPC
    if exchange.rpc in NOT_REPLAYED or (exchange.rpc == "Maintenance.Alarm" and exchange.request.action):
        return Skipped("membership changes and maintenance operations are not replayed")
    if exchange.rpc in ("Election.Observe", "Health.Watch"):
        return Skipped("the stream is not replayed, because its responses depend on timing")
    if infer_cluster_state.is_transient(call):
        return NO_OUTCOME
    if call.origin.credential == "token" and not call.origin.user and infer_cluster_state.is_auth_error(call.error):
        return UNKNOWN_USER
    return None


def _position_response(exchange: DecodedCall, index: RecordingLookup) -> ReplayPosition:
    name, revision, began, ended = exchange.rpc, exchange.revision, exchange.call.began, exchange.call.time
    if infer_cluster_state.has_written(exchange):
        return ReplayPosition(revision, Phase.WRITE, began)
    if name in EXACT_HEADERS:
        return read_position(revision, began)
    if name in CLAIMS:
        return (
            ReplayPosition(revision, Phase.CLAIM, began)
            if _may_have_created_revision(exchange, index)
            else read_position(revision, ended)
        )
    if name == "KV.Compact" and exchange.request.revision > index.compacted:
        return index.compaction_position(exchange.request.revision) or read_position(revision, ended)
    if name == "Election.Campaign":  # Its header has the revision at which the wait began.
        return read_position(max(revision, index.revision_seen_by(ended)), ended)
    if name in ("Lock.Lock", "Lease.LeaseGrant", "KV.Compact") or infer_cluster_state.changes_auth(name):
        return read_position(revision or index.revision_seen_by(began), ended)
    return read_position(index.revision_seen_by(began), began)


def _may_have_created_revision(exchange: DecodedCall, index: RecordingLookup) -> bool:
    """Return whether an Unlock, Resign or LeaseRevoke request may have created the revision that its response reports.

    The result is true if all of these conditions hold:

    - The revision contains only deletions.
    - For Unlock and Resign, the only deleted key is the key in the request.
    - No response or event had reported the revision before the request began.
    """
    deleted = index.deleted_keys(exchange.revision)
    if not deleted or index.revision_seen_by(exchange.call.began) >= exchange.revision:
        return False
    return exchange.rpc == "Lease.LeaseRevoke" or deleted == [exchange.key]


def _position_error(exchange: DecodedCall, index: RecordingLookup) -> ReplayPosition | Undecided:
    """Return the point in the replay at which to send ``exchange``, an unsuccessful recorded request.

    A request is unsuccessful if it failed or if the requested lease did not exist.

    If the request raced with a compaction or a write, the correct response is unknown. The function then returns an
    Undecided object that gives the reason.
    """
    # An error response contains no revision, so the position is inferred from the request's timing and error message.
    error, began, ended = exchange.call.error, exchange.call.began, exchange.call.time
    revisions = infer_cluster_state.requested_revisions(exchange)
    position = read_position(index.revision_seen_by(ended), ended)
    if "future revision" in error and revisions:
        position = read_position(min(index.revision_seen_by(began), min(revisions) - 1), began)
    elif "has been compacted" in error:
        if not revisions:
            return RACED_WITH_COMPACTION
        if (needed := needed_compaction(exchange)) > index.compacted:
            if (cause := index.compaction_position(needed)) is None:
                return RACED_WITH_COMPACTION
            position = max(position, cause.shifted(+1))
    if infer_cluster_state.error_depends_on_keys(exchange) and not (
        index.revision_seen_by(began) == position.revision == index.latest_possible(ended)
    ):
        return RACED_WITH_WRITE  # At another revision, the request might succeed and shift all later revisions.
    return position


def needed_compaction(exchange: DecodedCall) -> int:
    """Return the lowest compact revision at which the request fails with a "compacted" error.

    Let N be the highest revision that the request names. For a read, the result is N + 1, because a compaction at N
    leaves revision N readable. For a Compact request, the result is N, because a revision cannot be compacted twice.
    """
    return max(infer_cluster_state.requested_revisions(exchange), default=0) + (exchange.rpc != "KV.Compact")


def order_compactions(descending: Iterable[tuple[int, ReplayPosition]]) -> Iterator[tuple[int, ReplayPosition]]:
    """Adjust the replay positions of compactions, so that the replay runs them in ascending order of revision.

    The recorded order can be wrong, because responses can overtake each other.

    Args:
        descending: A ``(revision, position)`` pair for each compaction, with the highest revision first.

    Yields:
        The same pairs in the same order, with each position moved earlier if necessary.
    """
    limit = None
    for revision, position in descending:
        limit = position if limit is None else min(position, limit.shifted(-2))
        yield revision, limit
