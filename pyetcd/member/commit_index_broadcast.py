"""Decides when the leader notifies its followers of a new commit index.

Every append message carries the commit index. If the leader has nothing more to append, the notification needs a
separate message. Separate messages are expensive. When only one client writes, a separate message after every commit
accounts for a third of the CPU time of a three-member cluster.

After each commit, the leader therefore chooses one of three times for the notification:

- With the next append message, if another write is likely to follow. If no write follows within WAIT seconds, the
  leader sends a separate message.
- Before responding to the clients, if the commit includes a request to the leader that is not a put, a delete or a
  transaction. etcd uses this order too. The order matters because the client may immediately rely on the result at
  another member. For example, the client may send a new auth token to a follower.
- Right after responding to the clients, in all other cases.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from pyetcd.consensus.raft.wal_records import Entry
from pyetcd.event_loop_interface import EventLoop
from pyetcd.member.proposal import Proposal

WAIT: Final = 0.003
"""Seconds that a commit notification may wait for an append, if the previous append followed within this time.

The wait must cover a client's round trip, including the time that the followers spend on a notification. Otherwise, one
separate notification causes all later notifications to be separate too. With this value, a single client's put takes
1.18 times as long as with etcd. With 0.001, the ratio is 1.35 (`make bench-cluster`).
"""
_KEYS: Final = frozenset(("put", "txn", "delete_range"))
_FEW: Final = 8
"""The largest number of entries in one commit that is still attributed to a client that writes sequentially."""


class CommitBroadcaster:
    """Decides after each commit whether to send the commit index to the followers now or with the next append."""

    def __init__(self, loop: EventLoop, notify_now: Callable[[], object], notify: Callable[[], object]) -> None:
        """Create the broadcaster. The callbacks ``notify_now`` and ``notify`` send the commit index to the followers.

        ``notify_now`` sends the commit index immediately. ``notify`` sends the commit index after this member has
        responded to the clients whose writes were committed.
        """
        self._loop = loop
        self._notify_now = notify_now
        self._notify = notify
        self._committed_at = -WAIT
        self._is_followed = False  # whether a proposal came within WAIT of the last commit
        self._waits = False

    def proposed(self) -> None:
        """Record that this member has submitted more proposals.

        If the proposals closely follow the last commit, more proposals will probably follow the next commit too. The
        broadcaster then briefly delays its notification of the next commit, so that an append message can carry the
        commit index instead.
        """
        self._is_followed = self._loop.now() < self._committed_at + WAIT

    def committed(self, entries: list[Entry]) -> None:
        """Notify the followers that ``entries`` are committed, or leave the notification to the next append message.

        The leader waits up to WAIT seconds for the next append message only if all of these conditions hold:

        - Another write is likely to follow (see ``proposed``).
        - The commit has at most ``_FEW`` entries, which suggests a client that writes sequentially.
        - Every request in ``entries`` is a put, a delete or a transaction.
        - No follower has forwarded any of the entries. Such a follower needs the commit index to respond to its client.
        """
        self._committed_at = self._loop.now()
        is_forwarded = False
        for entry in entries:
            request = entry.request
            if request is None:
                is_forwarded = True
            elif isinstance(request, Proposal) and request.field not in _KEYS:
                self._notify_now()
                return
        if is_forwarded or not self._is_followed or len(entries) > _FEW:
            self._notify()
        elif not self._waits:
            self._waits = True
            self._loop.later(WAIT, self._end_wait)

    def _end_wait(self) -> None:
        left = self._committed_at + WAIT - self._loop.now()
        if left > WAIT / 10:
            self._loop.later(left, self._end_wait)
        else:
            self._waits = False
            self._notify()
