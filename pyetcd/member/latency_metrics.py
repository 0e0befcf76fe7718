"""Measures how long the member takes to apply entries, to serve requests and to send watch responses.

The measurements are on the hot path, so they must be cheap. Most entries are applied quickly enough to fall into the
first histogram bucket. For such an entry, the member only updates a count and a sum. Slower entries are recorded in
ordinary histograms. Both kinds of measurement are merged each time /metrics is scraped.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterator
from typing import Any, Final

from pyetcd.base.latency_histogram import Histogram, exponential_buckets
from pyetcd.errors import Compacted, EtcdError
from pyetcd.member.proposal import Proposal, Result

APPLY_BOUNDS: Final = exponential_buckets(0.0001, 20)
QUICK: Final = APPLY_BOUNDS[0]
"""The upper bound of the first bucket in seconds. A faster entry needs no bucket search."""

SlowRequestCallback = Callable[[str, Any, Result, float], object]
"""A callback for an entry that was slow or failed.

It receives the field name of the request, the request, the result and the duration in seconds.
"""
SlowResponseCallback = Callable[[Proposal, float], object]
"""Receives a proposal that is about to get its response, and its duration in seconds."""

TRACE_THRESHOLD: Final = 0.1
"""Seconds after which a trace is logged for a read or another request."""
SAMPLE_INTERVAL: Final = 64
"""One in this many single-key reads is timed."""


class LabeledHistogram:
    """A set of histograms, with one histogram for each combination of request kind and success or failure."""

    def __init__(self, bounds: tuple[float, ...]) -> None:
        self.bounds = bounds
        self.timings: dict[tuple[str, bool], Histogram] = {}

    def add(self, kind: str, success: bool, seconds: float, times: int = 1) -> None:
        found = self.timings.get((kind, success))
        if found is None:
            found = self.timings[kind, success] = Histogram(self.bounds)
        found.add(seconds, times)


class QuickReads:
    """Counts single-key reads of the current revision, and estimates their total duration.

    Timing every read would slow these reads down, so the estimate is based on one read in every 64 (SAMPLE_INTERVAL).
    """

    __slots__ = ("_sampled", "_seconds", "count")

    def __init__(self) -> None:
        self.count = 0
        self._sampled = 0
        self._seconds = 0.0

    def sample(self, seconds: float) -> None:
        self._sampled += 1
        self._seconds += seconds

    @property
    def seconds(self) -> float:
        """The estimated total duration of all reads, in seconds.

        The estimate is the number of reads multiplied by the mean duration of the sampled reads.
        """
        return self._seconds / self._sampled * self.count if self._sampled else 0.0


class RequestTimings:
    """Histograms of request durations, for the metrics and the slow-request log.

    The member measures how long it takes to apply entries, to respond to proposals and to deliver watch events. The
    gRPC services measure the other durations, such as those of reads and snapshots.

    Attributes:
        warning: The value of --warning-apply-duration in seconds. If serving a read or applying an entry takes longer,
            the request is logged as slow.
        slow_threshold: The time in seconds after which a proposal counts as slow, measured from its arrival to its
            response.
        on_slow_response: The callback that receives each slow proposal.
    """

    def __init__(self, warning: float = 0.1) -> None:
        self.warning = warning
        self.fast_below = min(QUICK, warning)
        """An entry that is applied in less than this many seconds skips the histogram and is only counted."""
        self.slow_threshold = TRACE_THRESHOLD
        self.quick: defaultdict[str, int] = defaultdict(int)
        """The number of entries applied in less than ``fast_below`` seconds, by the field name of the request."""
        self.quick_seconds: defaultdict[str, float] = defaultdict(float)
        self.slow_applies = 0
        self.requests = LabeledHistogram(exponential_buckets(0.001, 14))
        """Timings by the request kinds that etcd uses: proposals, Range and ReadonlyTxn.

        An applied entry counts as a success, even if its request returned an error.
        """
        self.ranges = LabeledHistogram(APPLY_BOUNDS)
        self.quick_reads = QuickReads()
        """The reads that are not included in ``ranges`` or ``requests``."""
        self.watch_responses = Histogram()
        self.watch_events = Histogram()
        self.watch_controls = Histogram()
        self.watch_progress = Histogram()
        self.hashes = Histogram(exponential_buckets(0.01, 15))
        self.revision_hashes = Histogram(exponential_buckets(0.01, 15))
        self.snapshots = Histogram(exponential_buckets(0.01, 17))
        self.open_snapshots = 0
        self.defragmentations = Histogram(exponential_buckets(0.1, 13))
        self.defragmenting = False
        self.on_slow_apply: SlowRequestCallback = _ignore
        self.on_failed_apply: SlowRequestCallback = _ignore
        self.on_slow_response: SlowResponseCallback = _ignore_response
        self.on_slow_read: SlowRequestCallback = _ignore
        self.on_traced_read: Callable[[str, Any, float], object] = lambda kind, message, seconds: None
        self._applies = LabeledHistogram(APPLY_BOUNDS)

    # -- from the member ----------------------------------------------------------------------------------------

    def record_apply(self, field: str, message: Any, outcome: Result, seconds: float) -> None:
        """Record the time that it took to apply an entry.

        If the entry was slow, call the callback ``on_slow_apply``. If the entry failed, call ``on_failed_apply``.

        The applier does not call this method for an entry that succeeded in less than ``self.fast_below`` seconds. The
        applier counts such an entry directly, which is cheaper.
        """
        success = not isinstance(outcome, EtcdError) or isinstance(outcome, Compacted)
        self._applies.add(request_kind(field), success, seconds)
        if seconds > self.warning:
            self.slow_applies += 1
            self.on_slow_apply(field, message, outcome, seconds)
        if not success:
            self.on_failed_apply(field, message, outcome, seconds)

    def record_responses(self, results: list[tuple[Proposal, Result]], now: float, timeout: float) -> None:
        """Record the durations of a batch of requests that are about to get their responses.

        ``timeout`` is the request timeout in seconds. A request's start time is computed as its deadline minus
        ``timeout``.
        """
        begin, first = 0, results[0][0]
        for at, (proposal, _) in enumerate(results):
            if proposal.deadline != first.deadline or proposal.field != first.field:
                self._record_group(results[begin:at], now - first.deadline + timeout)
                begin, first = at, proposal
        self._record_group(results[begin:], now - first.deadline + timeout)

    def _record_group(self, results: list[tuple[Proposal, Result]], seconds: float) -> None:
        """Record the same duration for several proposals. ``results`` holds ``(proposal, result)`` pairs.

        The proposals must be of the same kind and must have arrived in the same event loop iteration.
        """
        field = results[0][0].field
        if field:
            self.requests.add(request_kind(field), True, seconds, len(results))
        if seconds > self.slow_threshold:
            for proposal, _ in results:
                self.on_slow_response(proposal, seconds)

    def record_failure(self, proposal: Proposal, now: float, timeout: float) -> None:
        """Record a failed request, whose log entry was not applied before the deadline or will never be applied."""
        if proposal.field:
            self.requests.add(request_kind(proposal.field), False, now - proposal.deadline + timeout)

    def record_watch_responses(self, responses: int, seconds: float) -> None:
        """Record how long it took to send the watch responses for one batch of entries.

        ``responses`` is the number of watch responses, and ``seconds`` is the total time for all of them.
        """
        each = seconds / responses
        self.watch_responses.add(each, responses)
        self.watch_events.add(each, responses)

    # -- from the services --------------------------------------------------------------------------------------

    def record_read(self, kind: str, message: Any, outcome: Any, seconds: float) -> None:
        """Record a range request or a read-only transaction. ``outcome`` is the response or the error."""
        success = not isinstance(outcome, EtcdError)
        self.requests.add(kind, success, seconds)
        if kind == "Range":
            self.ranges.add("", success, seconds)
        if seconds > TRACE_THRESHOLD:
            self.on_traced_read(kind, message, seconds)
        if seconds > self.warning:
            self.slow_applies += 1
            self.on_slow_read(kind, message, outcome, seconds)

    # -- for the metrics ----------------------------------------------------------------------------------------

    def applies(self) -> Iterator[tuple[str, bool, Histogram]]:
        """Yield the histograms of the time that it took to apply entries since startup.

        Each item is a tuple of the request kind, whether the requests succeeded, and the histogram.
        """
        known = dict(self._applies.timings)
        for field, count in self.quick.items():
            whole = Histogram(APPLY_BOUNDS)
            whole.counts[0] = count
            whole.total = self.quick_seconds[field]
            slower = known.pop((request_kind(field), True), None)
            if slower is not None:
                whole.counts = [a + b for a, b in zip(whole.counts, slower.counts, strict=True)]
                whole.total += slower.total
            yield request_kind(field), True, whole
        for (kind, success), timings in known.items():
            yield kind, success, timings


_kinds: Final[dict[str, str]] = {}


def request_kind(field: str) -> str:
    """Return the metric label for a field of InternalRaftRequest, for example ``LeaseGrant`` for ``lease_grant``."""
    kind = _kinds.get(field)
    if kind is None:
        kind = _kinds[field] = "".join(word.capitalize() for word in field.split("_"))
    return kind


def _ignore(field: str, message: Any, outcome: Result, seconds: float) -> None:
    """Do nothing. This is the default callback for slow or failed requests."""


def _ignore_response(proposal: Proposal, seconds: float) -> None:
    """Do nothing. This is the default for ``RequestTimings.on_slow_response``, which reports slow proposals."""
