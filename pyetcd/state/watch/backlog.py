"""The watch responses that wait for slow clients, and the memory budget that all streams of a member share.

Bytes that the transport has accepted cannot be taken back. A stream therefore gives its transport only SINK_BYTES at a
time, and keeps later responses in a Backlog. If the backlogs together exceed the budget, the one whose client has not
read for the longest time is discarded, and its watchers later catch up from the history. Stalled clients thus take no
room from clients that read.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import deque
from collections.abc import Callable, Sequence
from itertools import accumulate
from typing import Final

from pyetcd.pb.rpc_pb2 import WatchResponse
from pyetcd.state.mvcc.value_loader import ValueLoader
from pyetcd.state.watch import responses

SINK_BYTES: Final = 64 << 10
"""The number of unsent bytes in the transport above which responses wait. It exceeds the level of a drained stream."""
BUDGET_BYTES: Final = 16 << 20
"""The maximum size of all backlogs together. A single backlog may be larger."""
BLOCKED_BYTES: Final = 8 << 20
"""The unsent bytes in the transports of all blocked streams above which history scans send small responses."""
RESPONSE_OVERHEAD: Final = 48  # the memory of a bytes object and its list item
_FRAGMENT_OVERHEAD: Final = 512  # the memory of a Held object with one fragment, without the pieces
_RECENT_JOINS: Final = 4


class Held:
    """Responses that go to the transport together: several small ``bodies``, or the ``fragments`` of a large response.

    Attributes:
        fragments: The size and the pieces of each message.
        reader: The reader of the previous values that the pieces only refer to, if any.
        watch_id: The watcher of the large response.
        revision: The first revision of the large response.
    """

    __slots__ = ("bodies", "fragments", "reader", "revision", "size", "watch_id")

    def __init__(self) -> None:
        self.bodies: list[bytes] = []
        self.fragments: list[tuple[int, list[bytes]]] = []
        self.reader: ValueLoader | None = None
        self.size = self.watch_id = self.revision = 0


class Backlog:
    """The responses of one stream that its transport has not accepted yet, oldest first."""

    __slots__ = ("_budget", "is_being_read", "items", "size")

    def __init__(self, budget: SendBudget) -> None:
        self._budget = budget
        self.is_being_read = False  # whether the client has read since the backlog began
        self.items: list[Held] = []
        self.size = 0

    def add_small(self, bodies: list[bytes]) -> None:
        """Append responses, in groups of about SINK_BYTES."""
        ends, items = list(accumulate(map(len, bodies))), self.items
        start = offset = 0
        while start < len(bodies):
            if not items or items[-1].fragments or items[-1].size >= SINK_BYTES:
                items.append(Held())
            last = items[-1]
            stop = min(bisect_left(ends, offset + SINK_BYTES - last.size, start) + 1, len(bodies))
            size = ends[stop - 1] - offset + RESPONSE_OVERHEAD * (stop - start)
            last.bodies += bodies[start:stop]
            last.size += size
            self.size += size
            self._budget.held_bytes += size
            start, offset = stop, ends[stop - 1]

    def add_large(
        self, watch_id: int, revision: int, fragments: list[tuple[int, list[bytes]]], reader: ValueLoader | None
    ) -> None:
        item = Held()
        item.watch_id, item.revision, item.fragments, item.reader = watch_id, revision, fragments, reader
        item.size = sum([size for size, _ in fragments])
        self.items.append(item)
        self.size += item.size
        self._budget.count(item, 1)

    def pop(self) -> Held:
        item = self.items.pop(0)
        self.size -= item.size
        self._budget.count(item, -1)
        return item

    def clear(self) -> None:
        for item in self.items:
            self._budget.count(item, -1)
        self.items, self.size = [], 0

    def discard_events(self) -> tuple[dict[int, int], list[bytes]]:
        """Empty the backlog. Return the first discarded revision by watch ID, and the responses that must remain.

        A progress notification after a discarded event is discarded too, because it would claim that event.
        """
        first: dict[bytes, tuple[int, int]] = {}  # by the encoded ID, so that most responses need not be parsed
        kept: list[bytes] = []
        has_gap = False
        for item in self.items:
            if item.fragments:
                has_gap = True
                first.setdefault(responses.id_field(item.watch_id), (item.watch_id, item.revision))
            for body in item.bodies:
                field, has_events = responses.peek(body)
                if has_events and field in first:
                    continue
                response = WatchResponse.FromString(body)
                if has_events:
                    has_gap = True
                    first[field] = response.watch_id, response.events[0].kv.mod_revision
                elif response.canceled:  # A later watcher can have the same ID.
                    first.pop(field, None)
                    kept.append(body)
                elif response.created or not has_gap:
                    kept.append(body)
        self.clear()
        return dict(first.values()), kept


class SendBudget:
    """Limits the memory of the unsent watch responses of a member.

    Attributes:
        held_bytes: The size of all backlogs. A piece that several large responses share counts once.
        blocked_bytes: The unsent bytes in the transports of the blocked streams.
        waiting: Maps each nonempty backlog to the function that discards it, in the order of the clients' last reads.
    """

    __slots__ = ("_joins", "_users", "blocked_bytes", "held_bytes", "waiting")

    def __init__(self) -> None:
        self.held_bytes = self.blocked_bytes = 0
        self.waiting: dict[Backlog, Callable[[], None]] = {}
        self._joins: deque[tuple[Sequence[bytes], bytes]] = deque(maxlen=_RECENT_JOINS)
        self._users: dict[int, int] = {}  # the number of held responses with each piece, by the piece's id()

    @property
    def is_short(self) -> bool:
        return self.blocked_bytes > BLOCKED_BYTES

    def count(self, item: Held, step: int) -> None:
        """Add an item to ``held_bytes`` if ``step`` is 1, or remove it if ``step`` is -1."""
        if item.bodies or item.reader is not None:  # A reader keeps values that are not among the pieces.
            self.held_bytes += step * item.size
            return
        for _, pieces in item.fragments:
            self.held_bytes += step * _FRAGMENT_OVERHEAD
            for piece in pieces:
                before = self._users.pop(id(piece), 0)
                if after := before + step:
                    self._users[id(piece)] = after
                if not before or not after:
                    self.held_bytes += step * len(piece)

    def check(self) -> None:
        """Assert that ``held_bytes`` matches the waiting backlogs. Tests use this method."""
        recounted = SendBudget()
        for backlog in self.waiting:
            assert backlog.size == sum(item.size for item in backlog.items)
            for item in backlog.items:
                recounted.count(item, 1)
        assert self.held_bytes == recounted.held_bytes and self._users == recounted._users

    def enforce(self) -> None:
        """Discard backlogs until the rest fit. This can pause any watcher, so the caller must not iterate over them."""
        if self.held_bytes <= BUDGET_BYTES:
            return
        # A slow reader has waited longer than streams that stalled a moment ago, so the latest readers come last.
        protected, room = set(), BUDGET_BYTES // 2
        for backlog in reversed(self.waiting):
            if backlog.is_being_read and (room := room - backlog.size) >= 0:
                protected.add(backlog)
        while self.held_bytes > BUDGET_BYTES and len(self.waiting) > 1:
            stalled = next((each for each in self.waiting if each not in protected), next(iter(self.waiting)))
            self.waiting[stalled]()

    def join(self, events: Sequence[bytes]) -> bytes:
        """Concatenate ``events``. Watchers with the same events share the result, until ``forget_joins`` is called."""
        if len(events) == 1:
            return events[0]
        for known, joined in self._joins:
            if known[0] is events[0] and known == events:
                return joined
        joined = b"".join(events)
        self._joins.append((events, joined))
        return joined

    def forget_joins(self) -> None:
        self._joins.clear()
