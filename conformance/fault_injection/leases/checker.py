"""Check the recorded lease and lock requests against the lease guarantees.

A client knows only that a request took effect at some time between sending the request and receiving the response. Each
check therefore assumes the time that favors the server. The checks count a TTL from the moment when the client sent the
renewal. They count a lease as deleted only after a response has reported the deletion. A slow machine therefore makes
the checks more lenient, and cannot cause a false violation.

The leader renews leases without contacting a quorum, so even upstream etcd can respond from outdated state during a
leader change. The checks tolerate those outdated responses, and no other deviation.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from itertools import combinations
from math import inf
from typing import NamedTuple

from ..guarantees import LEASE_EXPIRES, LEASE_FOUND, LEASE_REVOKED, LEASE_TTL, MUTUAL_EXCLUSION, BrokenGuarantee
from .history import Action, LeaseCall, LeaseHistory

TICK_SECONDS = 0.2
"""Elections are timed in ticks of 0.1 s, so a leader change can shorten a lease by one tick on each leader."""
OVERDUE_SECONDS, OVERDUE_POLLS = 15.0, 30
"""A lease is overdue if one leader kept it this long beyond twice its TTL, and the cluster served this many reads.

The second TTL covers the election timeout that a new leader adds, because the minimum TTL is longer than that timeout.
"""

_FROM_MEMORY = (Action.RENEW, Action.TIME_TO_LIVE)


class _Hold(NamedTuple):
    """A time interval during which a client could safely assume that it held a lock."""

    start: float
    end: float
    lease: int


def step_down_seconds(election_seconds: float) -> float:
    """Return how many seconds a former leader may keep serving after another member has been elected."""
    return 2 * election_seconds + 1.0


def violations(history: LeaseHistory) -> list[BrokenGuarantee]:
    """Check ``history`` against the lease and lock guarantees, and return the first violation of each."""
    calls: dict[int, list[LeaseCall]] = defaultdict(list)
    for call in history.calls:
        calls[call.lease].append(call)
    leases = [_Lease(each, history) for each in calls.values()]
    checks = {
        LEASE_TTL: (text for lease in leases for text in lease.expired_early()),
        LEASE_REVOKED: (text for lease in leases for text in lease.renewed_after_deletion()),
        LEASE_FOUND: (text for lease in leases for text in lease.reported_missing()),
        LEASE_EXPIRES: (text for each in calls.values() if (text := describe_overdue(each))),
        MUTUAL_EXCLUSION: _overlapping_holds(leases),
    }
    return [BrokenGuarantee(guarantee, text) for guarantee, texts in checks.items() if (text := next(texts, ""))]


def exercised_lease_guarantees(history: LeaseHistory) -> set[str]:
    """Return the lease and lock guarantees for which the server has answered a relevant request."""
    answered = {(call.action, call.exists) for call in history.calls}
    evidence = {
        LEASE_TTL: (Action.RENEW, True),
        LEASE_FOUND: (Action.RENEW, True),
        LEASE_REVOKED: (Action.RENEW, False),
        LEASE_EXPIRES: (Action.POLL, False),
        MUTUAL_EXCLUSION: (Action.LOCK, True),
    }
    return {guarantee for guarantee, needed in evidence.items() if needed in answered}


def describe_overdue(calls: Sequence[LeaseCall]) -> str:
    """Return a violation message if a lease outlived its TTL, or an empty string otherwise.

    ``calls`` contains the recorded requests for that lease.
    """
    ttl = max(call.ttl for call in calls)
    # Each new leader restarts the TTL, so compare only requests from the same Raft term.
    by_term: dict[int, list[LeaseCall]] = defaultdict(list)
    for call in calls:
        if call.action is Action.POLL and call.exists:
            by_term[call.term].append(call)
    for term, polls in by_term.items():
        seconds = polls[-1].start - polls[0].end
        if seconds > 2 * ttl + OVERDUE_SECONDS and len(polls) >= OVERDUE_POLLS:
            return (
                f"lease {calls[0].lease:x} with a TTL of {ttl} s still existed after {seconds:.1f} s without a "
                f"renewal, although the leader did not change (Raft term {term})"
            )
    return ""


class _Lease:
    """Checks the recorded requests for one lease for violations, such as an early expiry.

    The requests are sorted by the time at which their responses arrived.
    """

    def __init__(self, calls: Iterable[LeaseCall], history: LeaseHistory) -> None:
        self._history = history
        self._step_down = step_down_seconds(history.election_seconds) + history.max_delay
        self._calls = sorted(calls, key=lambda call: call.end)
        self._grant = self._calls[0]
        self._name = f"lease {self._grant.lease:x}"
        self._revoke_sent = min((call.start for call in self._calls if call.action is Action.REVOKE), default=inf)
        self._deletions = [call for call in self._calls if _proves_deletion(call)]
        self._renewals = [
            call
            for call in self._calls
            if call.action in (Action.GRANT, Action.RENEW) and call.exists and not self._raced_a_resume(call)
        ]

    def expired_early(self) -> Iterator[str]:
        for deletion in self._deletions[:1]:
            if renewal := self._contradicted_renewal(deletion):
                yield f"{self._name} was deleted {_describe_early_absence(deletion, renewal)}"

    def renewed_after_deletion(self) -> Iterator[str]:
        """Yield a message for each renewal that wrongly succeeded after the lease was deleted.

        A successful renewal is wrong if it was sent after a response had confirmed the deletion, and one of these
        conditions holds:

        - The responding member had already applied the deletion.
        - The responding member was a former leader that should already have stepped down.
        """
        deletion = next((call for call in self._deletions if call.term), None)
        if deletion is None:
            return
        has_key = any(call.action in (Action.ATTACH, Action.LOCK) and call.exists for call in self._calls)
        for renewal in self._renewals:
            seconds = renewal.start - deletion.end
            applied = has_key and renewal.revision >= deletion.revision  # without a key, the revision does not change
            # An older Raft term identifies a former leader, which may keep serving until it has had time to step down.
            replaced = renewal.term < deletion.term and seconds > self._step_down
            # Other renewals are tolerated, because even upstream etcd can renew a deleted lease during a leader change.
            if seconds > 0 and (applied or replaced):
                yield (
                    f"{self._name} was renewed after it was deleted. Member {deletion.member} (term {deletion.term}) "
                    f"confirmed the deletion. A renewal was sent {seconds:.1f} s later, and member {renewal.member} "
                    f"(term {renewal.term}) acknowledged it with a TTL of {renewal.ttl} s"
                )

    def reported_missing(self) -> Iterator[str]:
        if any(self.expired_early()):
            return
        deleted = self._deletions[0].end if self._deletions else inf
        for call in self._calls:
            missing = call.action in _FROM_MEMORY and call.exists is False and call.end < deleted
            if missing and self._must_know_the_grant(call) and (renewal := self._contradicted_renewal(call)):
                request = "LeaseKeepAlive" if call.action is Action.RENEW else "LeaseTimeToLive"
                yield (
                    f"{request} on member {call.member} did not find {self._name} "
                    f"{_describe_early_absence(call, renewal)}"
                )

    def holds(self) -> Iterator[tuple[str, _Hold]]:
        """Yield ``(lock name, interval)`` for each time that a client acquired a lock with this lease.

        The interval is the time during which the client held the lock. It ends when the lease's TTL runs out, when the
        client revokes the lease, or when a response first reports that the lease no longer exists.
        """
        lost = min([self._revoke_sent, *(call.end for call in self._calls if call.exists is False)])
        expiry = max((call.start + call.ttl for call in self._renewals if call.start < lost), default=-inf)
        for call in self._calls:
            if call.lock:
                yield call.lock, _Hold(call.end, min(lost, expiry - TICK_SECONDS - self._history.max_delay), call.lease)

    def _contradicted_renewal(self, absence: LeaseCall) -> LeaseCall | None:
        """Return a grant or renewal that was still in effect when the server reported this lease as missing.

        ``absence`` is the request whose response reported the lease as missing. A grant or renewal is in effect for one
        TTL from the time when it was sent. If several were in effect when that response arrived, return the latest.

        Return None if none was in effect, or if a LeaseRevoke request can explain why the lease is missing.
        """
        if self._revoke_sent < absence.end and not self._is_the_first_revoke(absence):
            return None
        for renewal in reversed(self._renewals):
            # After a leader change, the lease may end early by TICK_SECONDS plus the measured scheduling delay.
            tolerance = 0.0 if renewal.term == absence.term else TICK_SECONDS + self._history.max_delay
            if renewal.start < absence.end < renewal.start + renewal.ttl - tolerance:
                return renewal
        return None

    def _is_the_first_revoke(self, absence: LeaseCall) -> bool:
        """Return whether ``absence`` was this lease's first LeaseRevoke request and failed with "lease not found".

        If so, the lease disappeared before any client tried to revoke it.
        """
        return absence.action is Action.REVOKE and absence.start == self._revoke_sent and not absence.exists

    def _must_know_the_grant(self, call: LeaseCall) -> bool:
        """Return whether the leader must have known that this lease was granted when it responded to ``call``.

        ``call`` is a renewal or a LeaseTimeToLive request. A leader answers both from its local state, which may not
        include a newly granted lease. If the result is False, a "lease not found" response is not a violation.
        """
        if call.action is Action.RENEW:
            # A former leader does not know the leases that its successor granted.
            return call.term >= self._grant.term
        # A new leader can respond to LeaseTimeToLive before it has learned which entries are committed. To rule out a
        # leader change, require the grant's term in this response and in the response to any one later request that
        # is not served from memory.
        later = (each for each in self._calls if each.start > call.end and each.action not in _FROM_MEMORY)
        return any(each.term == call.term == self._grant.term for each in later)

    def _raced_a_resume(self, renewal: LeaseCall) -> bool:
        """Return whether ``renewal`` reached a member while the member was paused, or just after the member resumed.

        Such a member may have acknowledged the renewal before it noticed that another member had become the leader.
        """
        margin = self._step_down
        return renewal.action is Action.RENEW and any(
            pause.member == renewal.member and pause.start < renewal.end and renewal.start < pause.end + margin
            for pause in self._history.pauses
        )


def _proves_deletion(call: LeaseCall) -> bool:
    if call.action is Action.REVOKE:
        return call.exists is not None
    return call.action not in _FROM_MEMORY and call.exists is False


def _describe_early_absence(absence: LeaseCall, renewal: LeaseCall) -> str:
    """Describe how soon a lease disappeared after it was granted or renewed, for use in a violation message.

    ``absence`` is the request that found the lease missing. The text begins with a phrase such as "only 1.2 s after a
    renewal was sent".
    """
    request = "grant" if renewal.action is Action.GRANT else "renewal"
    return (
        f"only {absence.end - renewal.start:.1f} s after a {request} was sent. Member {renewal.member} (term "
        f"{renewal.term}) had acknowledged that {request} with a TTL of {renewal.ttl} s"
    )


def _overlapping_holds(leases: Iterable[_Lease]) -> Iterator[str]:
    holds: dict[str, list[_Hold]] = defaultdict(list)
    for lease in leases:
        for name, hold in lease.holds():
            holds[name].append(hold)
    for name, each in holds.items():
        for first, second in combinations(sorted(each), 2):
            if (seconds := min(first.end, second.end) - second.start) > 0:
                yield (
                    f"the clients with leases {first.lease:x} and {second.lease:x} both held lock {name} for "
                    f"{seconds:.2f} s, and neither lease had reached its TTL"
                )
