"""The types that describe a replay as a sorted list of steps.

A step is one action on the server under test, such as sending a recorded request or creating a watcher. The sort key of
a step is a ``ReplayPosition``, which sorts by revision first. Within a revision, the write that created the revision
comes before the reads. Any remaining ties are broken by time.
"""

from __future__ import annotations

from enum import IntEnum
from typing import NamedTuple

from pyetcd.traffic_recording.records import FinalHash, Origin, UnaryCall

TICK_SECONDS = 1e-6
"""The number of seconds that separates two steps whose order is forced."""


class Phase(IntEnum):
    """The sort order for replay steps that share a revision.

    The revision's write is replayed before any reads.
    """

    WRITE = 0  # The request created the revision.
    CLAIM = 1  # The request may have created the revision, but its response does not say so.
    READ = 2  # The step needs the revision to exist, and creates no revision.


class ReplayPosition(NamedTuple):
    revision: int
    phase: int
    time: float

    def shifted(self, ticks: int) -> ReplayPosition:
        return self._replace(time=self.time + ticks * TICK_SECONDS)


def read_position(revision: int, time: float) -> ReplayPosition:
    """Return the position in the replay order for a request that reads the data at ``revision``.

    Requests that read the same revision are ordered by ``time``.
    """
    return ReplayPosition(revision, Phase.READ, time)


class Compaction(NamedTuple):
    """A step that compacts the server under test at ``revision``.

    This step is used if the recorder noticed a compaction by polling the cluster, but saw no Compact request.
    """

    revision: int


class LeasesEnded(NamedTuple):
    """A replay step that revokes leases on the server under test, because they had ended on the recorded cluster.

    The recorder noticed that the leases were gone when it polled the cluster.
    """

    leases: list[int]


class CreateWatcher(NamedTuple):
    """A step that creates a watcher. ``call`` holds the recorded request and response.

    ``watcher`` is a number that identifies the watcher within its stream.
    """

    stream: int
    watcher: int
    call: UnaryCall


class EndWatcher(NamedTuple):
    """A replay action that ends a watcher, because the client canceled the watcher or because its stream ended.

    Attributes:
        is_canceled: True if the client canceled the watcher, and False if the stream ended.
        confirmed: The recording is known to contain all of the watcher's events up to this revision.
        compact_revision: If a compaction canceled the watcher in the recording, the compact revision. Otherwise, 0.
    """

    stream: int
    watcher: int
    is_canceled: bool
    confirmed: int
    compact_revision: int


class Progress(NamedTuple):
    """A step that replays a watch progress request. Only requests that got a response in the recording are replayed."""

    stream: int
    origin: Origin


class CloseStream(NamedTuple):
    stream: int


WatchAction = CreateWatcher | EndWatcher | Progress | CloseStream
Action = UnaryCall | Compaction | LeasesEnded | FinalHash | WatchAction


class Step(NamedTuple):
    position: ReplayPosition
    action: Action

    @property
    def is_watch_request(self) -> bool:
        """Whether the step replays a client's request to create a watcher, cancel a watcher or report progress."""
        action = self.action
        return action.is_canceled if isinstance(action, EndWatcher) else isinstance(action, CreateWatcher | Progress)


class Delivery(NamedTuple):
    """A recorded WatchResponse with events."""

    stream: int
    watcher: int
    body: bytes


class Skipped(NamedTuple):
    """The verdict for a request that is not replayed, with the reason."""

    reason: str


class Undecided(NamedTuple):
    """Marks a request whose correct response is unknown, for example because it raced with a write."""

    reason: str
