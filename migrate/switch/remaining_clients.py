"""Find the clients that a switch or the completion would leave behind in the old cluster."""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from dataclasses import dataclass
from functools import cached_property
from itertools import islice
from typing import Any
from weakref import finalize

from pyetcd.pb import kv_pb2 as kvpb
from pyetcd.remote_cluster.client import ClusterClient
from pyetcd.remote_cluster.errors import SourceCompacted
from pyetcd.remote_cluster.leases import describe_leases, lease_ids
from pyetcd.remote_cluster.recent_errors import EXPECTED_ERRORS, describe_error
from pyetcd.remote_cluster.versions import RENEWAL_PERMISSIONS

from ..compare.clusters import read_auth
from ..engine.handover import name_keys
from ..engine.ownership import read_history
from ..errors import MigrateError
from ..fencing.fences import READ, ROOT, own_user
from ..fencing.migration_lock import LOCK_PREFIX
from ..fencing.pause import Pause
from ..preflight.detect_source_clients import (
    MAX_LEASES,
    MAX_SECONDS,
    MIN_SECONDS,
    RENEWALS_PER_TTL,
    SourceUsage,
    count_requests,
    observe_usage,
)
from ..preflight.forwarded_requests import ForwardingLog
from ..preflight.source_metrics import MemberMetrics
from ..source.membership import address_of, read_members
from .bypassing_clients import ACCEPT, RENEWAL, HoldCheck, new_renewal_streams, not_checked, open_calls
from .options import CutoverOptions
from .preconditions import Inspection

REMEDY = f"Hold these clients with --proxy or --hold-command, or stop them first. {ACCEPT}"
LEAK_SECONDS, HOLD_LEAK_SECONDS, ROOT_LEAK_SECONDS = 0.1, 0.4, 1.0
"""How long the pause looks for writes that pass an unproven fence, bypass the hold, or come from root."""
BUSY_SECONDS = 30.0
MAX_TRANSACTIONS = 1000


def written_keys(cluster: ClusterClient, prefix: bytes, after: int, last: int) -> Iterator[tuple[int, list[bytes]]]:
    """Yield each revision that has changed a key under ``prefix``, with the keys that it has put."""
    for each in read_history(cluster, after, last):
        keys = [(event.kv.key, event.type) for event in each.events if event.kv.key.startswith(prefix)]
        if keys:
            yield each.revision, [k for k, kind in keys if kind == kvpb.Event.PUT and not k.startswith(LOCK_PREFIX)]


@dataclass(frozen=True, slots=True)
class Activity:
    """What directly connected clients did with the migrated keys during an observation."""

    usage: SourceUsage
    written: set[bytes]
    renewed: set[bytes]
    renews: bool


class RemainingClients:
    """The direct clients of the primary during one switch.

    Attributes:
        leak_seconds: How long the switch should wait for a write that passes the fence.
    """

    def __init__(
        self,
        name: str,
        cluster: ClusterClient,
        options: CutoverOptions,
        prefix: bytes = b"",
        forwarded_renewals: Callable[[], int] | None = None,
        forwarding_log: ForwardingLog | None = None,
    ) -> None:
        self.name, self.prefix = name, prefix
        self.leak_seconds = LEAK_SECONDS if options.fence == "command" else 0.0
        self._cluster = cluster
        self._options = options
        self._forwards = forwarded_renewals is not None
        self._own_renewals = forwarded_renewals or (lambda: 0)
        self._forwarding_log = forwarding_log or ForwardingLog()
        self._metrics: MemberMetrics | None = None
        self._tolerates_readers = False

    # -- before the switch -------------------------------------------------------------------------------------------

    def review(self) -> Inspection:
        if self._options.holds_clients:
            return Inspection([], [] if self._options.proxy else list(self._check_addresses()))
        found = Inspection([], [])
        try:
            if self._options.fence == "auth":
                self._review_auth_fence(found)
            elif self._options.fence != "command":
                self._review_open_cluster(found)
        except EXPECTED_ERRORS as error:
            found.warnings.append(not_checked(self.name, describe_error(error)))
        if "_activity" in vars(self) and (reason := self._activity.usage.blind_spot(self.name)):
            found.warnings.append(not_checked(self.name, reason))
        return found.accepted() if self._options.accept_unfenced_clients else found.with_advice(REMEDY)

    def describe(self, target: str) -> dict[str, Any]:
        try:
            usage, has_auth = self._activity.usage, self._fenced_ranges is not None
        except EXPECTED_ERRORS as error:
            return {"warnings": [not_checked(self.name, describe_error(error))]}
        fence = self._options.fence
        warnings = usage.cutover_warnings(fence, auth_enabled=has_auth, forwards=self._forwards, target=target)
        is_reviewed = self._options.holds_clients or (fence == "auth" and self._fenced_ranges == [])
        if is_reviewed:
            warnings = [not_checked(self.name, reason)] if (reason := usage.blind_spot(self.name)) else []
        return {"warnings": warnings, "usage": usage.as_dict()}

    def shortest_renewed_ttl(self) -> int:
        with suppress(*EXPECTED_ERRORS):
            usage = self._activity.usage
            return min((each.ttl for each in (*usage.renewed_leases, *usage.possibly_renewed_leases)), default=0)
        return 0

    def open_calls(self) -> Counter[str] | None:
        with suppress(*EXPECTED_ERRORS):
            if reading := self._call_metrics.read():
                calls = sum((each.started - each.handled for each in reading.values()), Counter[str]())
                return calls - Counter(Watch=1, LeaseKeepAlive=self._own_renewals())
        return None

    @cached_property
    def _call_metrics(self) -> MemberMetrics:
        """All samples share one reader, so that only the first sample waits for a silent member."""
        metrics = MemberMetrics(self._cluster)
        finalize(self, metrics.close)
        return metrics

    def _review_open_cluster(self, found: Inspection) -> None:
        activity, fence = self._activity, f"'--fence {self._options.fence}'"
        if activity.written:
            found.blockers.append(
                f"clients write to {self.name} ({name_keys(activity.written)}), and with {fence}, it accepts their "
                "writes after the switch"
            )
        if activity.renews:
            found.blockers.append(f"clients renew leases in {self.name}, which {fence} does not prevent")

    def _review_auth_fence(self, found: Inspection) -> None:
        if (release := self._release_with_open_renewals()) and self._activity.renews:
            found.blockers.append(
                f"clients renew leases in {self.name}, and '--fence auth' cannot block renewals on {release}"
            )
        if release and self._activity.written:  # The same releases check no permissions in nested transactions.
            self.leak_seconds = LEAK_SECONDS
        if (ranges := self._fenced_ranges) is None:
            return
        activity, exempt = self._activity, " or ".join(self._exempt_users)
        beyond = {key for key in activity.written | activity.renewed if not any(_has(each, key) for each in ranges)}
        if beyond or (not ranges and activity.usage.has_clients):
            found.blockers.append(
                f"clients use {self.name}, and only the user {exempt} may write {name_keys(beyond) or 'there'}. "
                "'--fence auth' cannot stop a client that logs in as that user"
            )
        elif not ranges:
            found.warnings.append(
                f"'--fence auth' blocks nobody, because only the user {exempt} may write to {self.name}. No client "
                "was seen, but idle clients were not checked"
            )
        elif activity.written or activity.usage.has_clients:
            self.leak_seconds = ROOT_LEAK_SECONDS if activity.written else 0.0
            found.warnings.append(
                f"'--fence auth' cannot stop a client that logs in as {exempt}. The logins were not checked, because "
                "etcd does not report them"
            )

    def _check_addresses(self) -> Iterator[str]:
        members = {address_of(url) for each in read_members(self._cluster) for url in each["client_urls"]}
        if others := [each for each in self._cluster.endpoints if address_of(each) not in members]:
            yield (
                f"No member of {self.name} advertises {', '.join(others)}. If that is the proxy that --hold-command "
                "closes, restart the migration with the URLs of the members"
            )

    def _release_with_open_renewals(self) -> str:
        """Return the release of a member that checks no permission for a renewal, or ""."""
        for endpoint in self._cluster.all_endpoints:
            with suppress(MigrateError):  # A member that is down has no clients.
                version = self._cluster.for_endpoint(endpoint).status().version
                if not RENEWAL_PERMISSIONS.is_in(version):
                    return f"etcd {version}"
        return ""

    @cached_property
    def _exempt_users(self) -> list[str]:
        return list(dict.fromkeys((ROOT, own_user(self._cluster))))

    @cached_property
    def _fenced_ranges(self) -> list[tuple[bytes, bytes]] | None:
        """The key ranges of the users whom '--fence auth' stops, or None if authentication is off and it stops all."""
        (enabled, _), auth = read_auth(self._cluster)
        if not enabled:
            return None
        roles = {role for user, own in auth["users"].items() if user not in self._exempt_users for role in own}
        grants = (each for role in roles for each in auth["roles"].get(role, ()))
        ranges = [(bytes.fromhex(key), bytes.fromhex(end)) for kind, key, end in grants if kind != READ]
        return [(b"", b"\0")] if ROOT in roles else ranges

    @cached_property
    def _activity(self) -> Activity:
        cluster = self._cluster
        with self._forwarding_log.observe() as forwarded:
            began = cluster.revision()
            usage = observe_usage(cluster, own_watches=1, own_renewals=self._own_renewals)
            ended = cluster.revision()
        has_stream, written = RENEWAL in usage.direct_streams, set[bytes]()
        is_direct = not self._forwards or bool(usage.direct_requests)  # Otherwise, the mirror has sent everything.
        with suppress(SourceCompacted):
            history = written_keys(cluster, self.prefix, began, ended) if is_direct else ()
            direct = (keys for revision, keys in history if revision not in forwarded.revisions)
            written.update(key for keys in islice(direct, MAX_TRANSACTIONS) for key in keys)
        written -= forwarded.lock_keys
        certain = usage.renewed_leases if is_direct or has_stream else []
        renewed = self._keys_of([each.id for each in certain if has_stream or int(each.id, 16) not in forwarded.leases])
        uncertain = [each.id for each in usage.possibly_renewed_leases]
        may_renew = has_stream and bool(self._keys_of(uncertain) if self.prefix else lease_ids(cluster))
        return Activity(usage, written, renewed, bool(renewed) or may_renew)

    def _keys_of(self, leases: list[str]) -> set[bytes]:
        found = describe_leases(self._cluster, (int(each, 16) for each in leases), keys=True)
        return {key for each in found for key in each.keys if key.startswith(self.prefix)}

    # -- during the hold ---------------------------------------------------------------------------------------------

    def prepare_hold(self) -> None:
        if self._options.holds_clients and not self.prefix:
            self._metrics = MemberMetrics(self._cluster)
            finalize(self, self._metrics.close)
            self._metrics.read()  # The pause must not wait for a member without metrics.
            fence = self._options.fence
            self._tolerates_readers = fence == "command" or (fence == "auth" and self._fenced_ranges != [])

    def wait_until_left(self, pause: Pause) -> list[str]:
        """Return warnings once the held clients are gone. Raises MigrateError if clients bypass the hold."""
        if not self._tolerates_readers:
            self.leak_seconds = HOLD_LEAK_SECONDS
        elif self._options.fence == "auth" and self._fenced_ranges:  # Some clients may know the password of root.
            self.leak_seconds = LEAK_SECONDS
        if (metrics := self._metrics) is None:
            return [not_checked(self.name, "its metrics also count the clients of other prefixes")]
        check = HoldCheck(
            self.name,
            self._options,
            metrics.read,
            members=metrics.member_count,
            own_streams=lambda: (1, self._own_renewals()),
            tolerates_readers=self._tolerates_readers,
        )
        return check.run(pause)


def review_completion(
    old_cluster: ClusterClient, prefix: bytes, leases: list[int], forwarded_renewals: Callable[[], int] = lambda: 0
) -> Inspection:
    """Look for clients of the old cluster. They appear to have moved, because replication keeps their data current."""
    name = "the source"
    if prefix:
        return Inspection([], [not_checked(name, "its metrics also count the clients of other prefixes")])
    try:
        old_cluster.for_endpoint(old_cluster.endpoint).status()  # This fails soon if it has been shut down already.
        intervals = [each.grantedTTL / RENEWALS_PER_TTL for each in describe_leases(old_cluster, leases[:MAX_LEASES])]
        seconds = max([MIN_SECONDS * bool(leases), *(each + 1 for each in intervals if each < MAX_SECONDS)])
        # While the migration renews many leases, its own streams follow each other without a visible gap.
        limit = BUSY_SECONDS if len(leases) > MAX_LEASES else seconds
        with closing(MemberMetrics(old_cluster)) as metrics:
            readings, began, has_stream = [], time.monotonic(), True
            while True:
                own = forwarded_renewals()
                readings.append(metrics.read())
                has_stream &= open_calls(readings[-1], RENEWAL) > own
                if not readings[-1] or time.monotonic() >= began + (limit if has_stream else seconds):
                    break
                time.sleep(0.13)  # The interval differs from that of the migration's own renewals.
    except EXPECTED_ERRORS as error:
        return Inspection([], [not_checked(name, describe_error(error))])
    usage = SourceUsage(seconds=seconds, members=metrics.member_count, **count_requests(readings, 0, own))
    found = Inspection([], [not_checked(name, reason)] if (reason := usage.blind_spot(name)) else [])
    if leases and usage.observed_members and (has_stream or new_renewal_streams(readings)):
        found.blockers.append(
            f"clients still renew leases in {name}, so they would keep locks that others can take in the new primary"
        )
    if usage.direct_streams.keys() - {RENEWAL}:
        found.warnings.append(
            f"Clients still watch {name} ({usage.activity()}). They will miss all writes, and see leased keys "
            "disappear. Restart them with the URLs of the new primary"
        )
    return found


def _has(key_range: tuple[bytes, bytes], key: bytes) -> bool:
    start, end = key_range
    return key == start or (key > start and (end == b"\0" or key < end))
