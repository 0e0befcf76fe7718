"""Find the clients that bypass a hold, from the request counters of the primary."""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from pyetcd.command_line.plurals import pluralize
from pyetcd.remote_cluster.client import CLIENT_VERSION

from ..errors import MigrateError
from ..fencing.pause import Pause
from ..preflight.detect_source_clients import SourceUsage, count_requests
from ..preflight.source_metrics import HEALTH_WATCH, Counters
from .options import CutoverOptions

ACCEPT = "To accept lost writes and locks with two holders, pass --accept-unfenced-clients"
LIKELY_CLIENTS = (
    "Look for a client that has a member's address or uses member discovery (Patroni without use_proxies, or a Go "
    "client with AutoSyncInterval), for a running backup, and for another proxy"
)
RENEWAL = "LeaseKeepAlive"
DOWNLOADS = ("Snapshot", "RangeStream")
OTHER_STREAMS = ("Watch", "Observe", HEALTH_WATCH, *DOWNLOADS)
WRITES = ("Put", "Txn", "DeleteRange", "LeaseGrant", "LeaseRevoke", "Lock", "Unlock", "Campaign", "Proclaim", "Resign")
POLL_SECONDS = 0.02
QUIET_SECONDS = 0.3
"""How long the primary must receive no write or renewal after the held clients have left."""
STOP_SECONDS = 0.2
"""How long a client that a custom command has stopped may still write, for example to revoke its lease."""
SUSPICIOUS_SECONDS = 1.5
"""The time that replaces QUIET_SECONDS after such a write."""

Reading = dict[str, Counters]


class Traffic(NamedTuple):
    """The clients' activity between two readings. The last three fields are descriptions, or "" for none."""

    usage: SourceUsage
    new_writes: str
    running_writes: str
    downloads: str

    def __str__(self) -> str:
        return ", ".join(filter(None, (self.usage.activity(), *self[1:])))


class HoldCheck:
    """Confirms that the clients have left the cluster ``name``.

    Args:
        read: A function that returns the counters of each member.
        own_streams: A function that returns the migration's own numbers of watch streams and renewal streams.
        tolerates_readers: Whether clients that only read or watch may bypass a custom hold command.
    """

    def __init__(
        self,
        name: str,
        options: CutoverOptions,
        read: Callable[[], Reading],
        *,
        members: int = 1,
        own_streams: Callable[[], tuple[int, int]] = lambda: (0, 0),
        tolerates_readers: bool = False,
    ) -> None:
        self._name, self._options, self._read = name, options, read
        self._members, self._own_streams, self._tolerates_readers = members, own_streams, tolerates_readers
        self._last: Reading = {}
        self._first_revision = 0.0
        self._uncounted_txns = 0

    def run(self, pause: Pause) -> list[str]:
        """Return warnings once the held clients are gone. Raises MigrateError if clients bypass the hold."""
        patience, last_write = pause.remaining / 2, None
        if self._options.accept_unfenced_clients:
            patience = min(patience, QUIET_SECONDS)
        self._last = self._read()
        self._first_revision = _revision(self._last)
        began = read_at = pause.seconds
        while self._must_leave(traffic := self._observe(pause, POLL_SECONDS)):  # Connections take a moment to close.
            may_be_stopping = not self._options.proxy and read_at < began + STOP_SECONDS
            if pause.seconds > began + patience or (traffic.new_writes and not may_be_stopping):
                return self._report(traffic, is_harmful=True)
            last_write, read_at = traffic if traffic.new_writes else last_write, pause.seconds
        if traffic.usage.observed_members:
            traffic = self._observe(
                pause, min(SUSPICIOUS_SECONDS if last_write else QUIET_SECONDS, pause.remaining / 3)
            )
        return self._report(last_write or traffic, is_harmful=bool(traffic.new_writes))

    def _must_leave(self, traffic: Traffic) -> bool:
        usage = traffic.usage
        if traffic.new_writes or traffic.running_writes or RENEWAL in usage.direct_streams:
            return True
        if self._options.proxy:  # Single reads are harmless, and health probes send them.
            return bool(usage.direct_streams or traffic.downloads)
        return usage.has_clients and not self._tolerates_readers

    def _observe(self, pause: Pause, seconds: float) -> Traffic:
        pause.sleep(seconds)
        readings = [self._last, self._read()]
        self._last = readings[-1]
        usage = SourceUsage(seconds=seconds, members=self._members, **count_requests(readings, *self._own_streams()))
        if not usage.observed_members:
            return Traffic(usage, "", "", "")
        new = self._count_new_writes(readings, usage)
        running, downloads = (min(open_calls(each, *methods) for each in readings) for methods in (WRITES, DOWNLOADS))
        return Traffic(
            usage,
            f"including {new} to write or to renew a lease" if new else "",
            pluralize(running, "running write") if running > 0 else "",
            pluralize(downloads, "running download") if downloads > 0 else "",
        )

    def _count_new_writes(self, readings: list[Reading], usage: SourceUsage) -> int:
        """A Txn can be a read, so the hold of a custom command counts it only once the revision has changed."""
        count, txns = self._uncounted_txns, self._uncounted_txns
        if usage.direct_requests:
            count += _started_calls(readings, *WRITES) + new_renewal_streams(readings)
            txns += _started_calls(readings, "Txn")
        is_unchanged = 0 < self._first_revision == _revision(readings[-1])
        self._uncounted_txns = txns if is_unchanged and not self._options.proxy else 0
        return count - self._uncounted_txns

    def _report(self, traffic: Traffic, *, is_harmful: bool) -> list[str]:
        name, options = self._name, self._options
        hold = "while the proxy holds its clients" if options.proxy else "after --hold-command"
        problem = f"clients still use {name} {hold} ({traffic})"
        if is_harmful and not options.accept_unfenced_clients:
            raise MigrateError(f"{problem}. Stop the clients that bypass the hold. {LIKELY_CLIENTS}. {ACCEPT}")
        warnings = [not_checked(name, reason)] if (reason := traffic.usage.blind_spot(name)) else []
        if is_harmful or traffic.usage.has_clients:
            warnings.append(f"Some {problem}. Point them at the new primary")
        return warnings


def not_checked(name: str, reason: str) -> str:
    return f"The clients of {name} were not checked: {reason}"


def open_calls(reading: Reading, *methods: str) -> int:
    return sum(each.started[method] - each.handled[method] for each in reading.values() for method in methods)


def _revision(reading: Reading) -> float:
    return max((each.revision for each in reading.values()), default=0.0)


def _started_calls(readings: list[Reading], *methods: str) -> int:
    first, last = readings[0], readings[-1]
    started = [last[member].started - first[member].started for member in first.keys() & last.keys()]
    return sum(each[method] for each in started for method in methods)


def new_renewal_streams(readings: list[Reading]) -> int:
    """Return how many renewal streams clients have opened. The JSON gateway opens one for each renewal."""
    count = 0
    for member in readings[0].keys() & readings[-1].keys():
        first, last = readings[0][member], readings[-1][member]
        streams, started = last.streams - first.streams, last.started - first.started
        direct = streams.total() - streams[CLIENT_VERSION] - sum(started[each] for each in OTHER_STREAMS)
        count += max(min(direct, started[RENEWAL]), 0)
    return count
