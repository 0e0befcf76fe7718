"""Find out which clients use the source cluster, by observing its metrics and its leases for a few seconds.

etcd counts requests by the API version that the client declares in the ``client-api-version`` metadata. pyetcd's tools
declare the version "pyetcd" (CLIENT_VERSION). The new pyetcd member declares the same version when it forwards a
client's request to the source. Any other version therefore indicates a client that is connected directly to the source.
"""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from contextlib import closing
from dataclasses import asdict, dataclass, field
from typing import Any

from pyetcd.command_line.plurals import pluralize
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.client import CLIENT_VERSION, ClusterClient
from pyetcd.remote_cluster.leases import describe_leases, lease_ids

from ..compare.diff import format_key
from ..formatting import format_list
from .source_metrics import Counters, MemberMetrics

MIN_SECONDS, MAX_SECONDS = 2.0, 6.0  # The length of an observation.
POLL_SECONDS = 1.0
RENEWALS_PER_TTL = 3  # etcd's client libraries renew a lease after a third of its TTL.
MAX_LEASES = 200
MAX_KEYS = 10  # The maximum number of keys that are reported for one lease.
STREAMS = {"Watch": "watch stream", "LeaseKeepAlive": "lease renewal stream", "Observe": "election observer"}
NEW_MEMBER = "the mirror"
LOSE_LOCKS = "These clients lose their leases, locks and leadership unless they connect to {target}"
FENCE_EFFECTS = {
    "auth": "'--fence auth' revokes the write permissions of clients that stay on the source, so their writes fail. "
    f"{LOSE_LOCKS}",
    "nospace": (
        "'--fence nospace' raises etcd's NOSPACE alarm on the source. The alarm rejects put requests from clients "
        "that stay on the source, but only during the cutover. Afterward, their writes succeed on the source but "
        f"never reach {{target}}. {LOSE_LOCKS}"
    ),
    "corrupt": (
        "'--fence corrupt' raises etcd's CORRUPT alarm on the source, which damages no data. The alarm rejects "
        "requests from clients that stay on the source, but only during the cutover. Afterward, their writes succeed "
        f"on the source but never reach {{target}}. {LOSE_LOCKS}"
    ),
    "command": (
        "The shell command that you pass to --fence-command determines what happens to clients that stay on the "
        f"source. {LOSE_LOCKS}"
    ),
    "none": (
        "'--fence none' does not block clients that stay on the source. After the cutover, their writes succeed on "
        f"the source but never reach {{target}}. {LOSE_LOCKS}"
    ),
}
ENABLES_AUTH = (
    "'--fence auth' enables authentication on the source. Clients that stay on the source get the error 'user name "
    f"is empty' for reads and writes. {LOSE_LOCKS}. Some clients, such as Patroni, must be restarted after that "
    "error, even if you roll back"
)


def fence_effect(fence: str, auth_enabled: bool, target: str = NEW_MEMBER) -> str:
    """Describe how a cutover affects the clients that are still connected directly to the source cluster.

    ``fence`` is the method that the cutover uses to block writes to the source.
    """
    return (ENABLES_AUTH if fence == "auth" and not auth_enabled else FENCE_EFFECTS[fence]).format(target=target)


@dataclass(frozen=True, slots=True)
class Lease:
    """A lease in the source cluster.

    ``id`` is in hexadecimal, and ``ttl`` is the granted TTL in seconds.
    """

    id: str
    ttl: int
    keys: list[str]

    def __str__(self) -> str:
        return f"{format_list(self.keys, 3) or 'no keys'} (lease {self.id}, TTL {self.ttl} s)"


@dataclass(frozen=True, slots=True, kw_only=True)
class SourceUsage:
    """A summary of the client activity that was observed on the source cluster during ``seconds`` seconds.

    docs/reference/json-output.md describes the fields.
    """

    seconds: float = 0.0
    members: int = 1
    observed_members: int = 0
    calls: dict[str, int] = field(default_factory=dict)
    client_versions: dict[str, int] = field(default_factory=dict)
    direct_requests: dict[str, int] = field(default_factory=dict)
    direct_streams: dict[str, int] = field(default_factory=dict)
    renewed_leases: list[Lease] = field(default_factory=list)
    possibly_renewed_leases: list[Lease] = field(default_factory=list)

    @property
    def has_clients(self) -> bool:
        return bool(self.direct_requests or self.direct_streams or self.renewed_leases)

    def as_dict(self) -> dict[str, Any]:
        return asdict(self)

    def describe(self) -> list[tuple[str, str]]:
        """Return the lines of the usage report, each as a label and a sentence."""
        found = []
        if self.observed_members:
            found.append(("calls", f"since the members started: {_by_frequency(self.calls) or 'none'}"))
            versions = _by_frequency(self.client_versions) or "none"
            found.append(("client versions", f"requests by client API version: {versions}"))
        found.append(("renewed leases", self._leases() or f"none within {self.seconds:.0f} s"))
        quiet = f"none within {self.seconds:.0f} s" if self.observed_members else "unknown"
        return [*found, ("direct clients", "; ".join(filter(None, (self.activity() or quiet, self.blind_spot()))))]

    def cutover_warnings(
        self, fence: str, *, auth_enabled: bool, forwards: bool, target: str = NEW_MEMBER
    ) -> list[str]:
        """Return warnings about clients that still use the source cluster, for display before a cutover.

        ``forwards`` is true if the new member forwards client writes to the source cluster.
        """
        activity, blind_spot = self.activity(), self.blind_spot()
        # A mirror that forwards writes also forwards lease renewals. In that case, a renewed lease does not prove that
        # a client connects directly to the source.
        if not activity and (forwards or not self.renewed_leases):
            warning = f"Clients may go undetected, because {blind_spot}. Check that no client still uses the source"
            return [warning] if blind_spot else []
        warnings = [f"Clients still connect directly to the source{f': {activity}' if activity else ''}"]
        if leases := self._leases():
            warnings.append(
                "Clients hold leases on the source "
                f"cluster{' (including clients that connect through the mirror)' * forwards}: {leases}"
            )
        if auth_enabled or target != NEW_MEMBER:  # Only a mirror without authentication can forward writes.
            advice = f"Point these clients at {target} immediately after the cutover, or hold them with --proxy"
        elif forwards:
            advice = "Move these clients to the mirror before you cut over"
        else:
            advice = (
                "Restart the mirror with --forward-writes, and move these clients to the mirror before you cut over"
            )
        return [*warnings, fence_effect(fence, auth_enabled, target), advice]

    def activity(self) -> str:
        parts = [pluralize(number, f"open {STREAMS[method]}") for method, number in self.direct_streams.items()]
        if self.direct_requests:
            requests, versions = (
                pluralize(sum(self.direct_requests.values()), "request"),
                format_list(self.direct_requests),
            )
            parts.append(
                f"clients with API version {versions} sent {requests} in {round(self.seconds) or self.seconds:g} s"
            )
        return ", ".join(parts)

    def _leases(self) -> str:
        groups = ("being renewed", self.renewed_leases), ("possibly being renewed", self.possibly_renewed_leases)
        return "; ".join(f"{len(leases)} {how}: {format_list(map(str, leases))}" for how, leases in groups if leases)

    def blind_spot(self, cluster: str = "the source") -> str:
        if not self.observed_members:
            return f"{cluster}'s client URLs do not serve etcd's request metrics (this is common behind a proxy)"
        if self.observed_members < self.members:
            return f"metrics are available for only {self.observed_members} of {self.members} members"
        return ""


def _by_frequency(counts: dict[str, int]) -> str:
    return ", ".join(f"{name} {number:,}" for name, number in Counter(counts).most_common())


class RenewalDetector:
    """Detects the renewal of leases from repeated readings of their remaining TTLs."""

    def __init__(self) -> None:
        self.renewed: set[int] = set()
        self.undecided: dict[int, int] = {}  # The granted TTLs of the leases whose renewal is not due yet.
        self._latest_expiry: dict[tuple[int, int], float] = {}  # By lease ID and Raft term.

    def add(self, leases: Iterable[rpc.LeaseTimeToLiveResponse], requested: float, received: float) -> None:
        """Record the remaining TTLs of ``leases``.

        ``requested`` is the time when the TTLs were requested, and ``received`` is the time when the responses arrived.
        The source cluster measured the TTLs at some point in between.
        """
        self.undecided = {}
        for lease in leases:
            latest = received + lease.TTL + 1  # etcd rounds the remaining TTL down.
            key = lease.ID, lease.header.raft_term  # A new leader extends every lease.
            latest = self._latest_expiry[key] = min(latest, self._latest_expiry.get(key, latest))
            # The TTL is also 0 for up to a second after the expiry, and no renewal raises it above the granted TTL.
            if 0 < lease.TTL <= lease.grantedTTL and requested + lease.TTL > latest:
                self.renewed.add(lease.ID)
            elif lease.ID not in self.renewed and lease.grantedTTL - lease.TTL <= _interval(lease.grantedTTL) + 1:
                self.undecided[lease.ID] = lease.grantedTTL

    @property
    def expects_renewal(self) -> bool:
        """Whether observing the source cluster for longer could reveal another lease renewal.

        Clients usually renew a lease after a third of its TTL. The result is True if a lease's renewal is not due yet,
        but is expected within the observation's time limit (MAX_SECONDS).
        """
        return any(_interval(ttl) < MAX_SECONDS for ttl in self.undecided.values())


def _interval(ttl: int) -> float:
    return ttl / RENEWALS_PER_TTL


def observe_usage(
    source: ClusterClient, own_watches: int = 0, own_renewals: Callable[[], int] = lambda: 0
) -> SourceUsage:
    """Observe the source cluster's metrics and leases for a few seconds, and summarize the client activity.

    The function does not write to the cluster. ``own_watches`` is the number of watch streams that the caller has open.
    ``own_renewals`` returns the same number for lease renewal streams. The summary excludes those streams.

    Raises ClusterUnavailable if the cluster does not respond, and grpc.RpcError if the cluster rejects a request.
    """
    with closing(MemberMetrics(source)) as metrics:
        ids, detector, readings = lease_ids(source)[:MAX_LEASES], RenewalDetector(), [metrics.read()]
        began, renewals = time.monotonic(), own_renewals()
        while True:
            requested = time.monotonic()
            detector.add(describe_leases(source, ids), requested, time.monotonic())
            if requested - began >= (MAX_SECONDS if detector.expects_renewal else MIN_SECONDS):
                break
            time.sleep(POLL_SECONDS)
            readings.append(metrics.read())
    counted = count_requests(readings, own_watches, max(renewals, own_renewals()))
    renewed = _with_keys(source, detector.renewed)
    # A lease with a long TTL is rarely renewed during the observation. Report it if a renewal stream is unexplained.
    streams, calls = counted["direct_streams"].get("LeaseKeepAlive", 0), counted["calls"].get("LeaseKeepAlive", 0)
    is_unexplained = streams > len(renewed) or (calls and not renewed)
    return SourceUsage(
        seconds=round(time.monotonic() - began, 1),
        members=metrics.member_count,
        renewed_leases=renewed,
        possibly_renewed_leases=_with_keys(source, detector.undecided) if is_unexplained else [],
        **counted,
    )


def count_requests(readings: Sequence[dict[str, Counters]], own_watches: int, own_renewals: int = 0) -> dict[str, Any]:
    """Count the client requests and the open client streams on the source cluster.

    Args:
        readings: Samples of the members' request counters, oldest first.
        own_watches: The number of watch streams that the caller has open. These streams are not counted.
        own_renewals: The same number for lease renewal streams.

    Returns:
        Keyword arguments for SourceUsage.
    """
    members = [member for member in readings[-1] if all(member in reading for reading in readings)]
    # A proxy replaces the declared version, and then the migration's own requests look like those of other clients.
    if not any(readings[-1][member].requests[CLIENT_VERSION] for member in members):
        members = []
    totals = [_total(reading[member] for member in members) for reading in readings]
    first, last = totals[0], totals[-1]
    del last.requests[CLIENT_VERSION]
    # The minimum excludes short streams, such as the renewals that a cutover sends.
    streams = Counter({name: min(each.started[name] - each.handled[name] for each in totals) for name in STREAMS})
    return {
        "observed_members": len(members),
        "calls": dict(last.started),
        "client_versions": dict(last.requests),
        "direct_requests": dict(last.requests - first.requests),
        "direct_streams": dict(streams - Counter(Watch=own_watches, LeaseKeepAlive=own_renewals)),
    }


def _total(members: Iterable[Counters]) -> Counters:
    total = Counters()
    for each in members:
        total.started += each.started
        total.handled += each.handled
        total.requests += each.requests
    return total


def _with_keys(source: ClusterClient, ids: Iterable[int]) -> list[Lease]:
    return [
        Lease(f"{each.ID:x}", each.grantedTTL, [format_key(key) for key in sorted(each.keys)[:MAX_KEYS]])
        for each in describe_leases(source, sorted(ids), keys=True)
    ]
