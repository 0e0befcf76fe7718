"""Decides when the leader notifies its followers of a new commit index.

Every append message carries the commit index. If the leader has nothing more to append, the notification needs a
separate message. Separate messages are expensive. When only one client writes, a separate message after every commit
accounts for a third of the CPU time of a three-member cluster.

After each commit, the leader therefore follows the first of these rules that applies:

1. If one of the leader's own clients sent a request other than a put, a delete or a transaction, notify the followers
   before responding, as etcd does. The client may immediately rely on the result at another member. For example, the
   client may send a new auth token to a follower.
2. If another write is likely to follow and no follower is waiting to respond to a client, let the next append message
   carry the commit index. If no write follows within MAX_DELAY seconds, send a separate message.
3. Otherwise, notify the followers right after responding to the clients.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from pyetcd.base.event_loop_interface import EventLoop
from pyetcd.consensus.raft.wal_records import Entry
from pyetcd.member.proposal import Proposal

MAX_DELAY: Final = 0.003
"""Seconds that a commit notification may wait for an append, if the previous append followed within this time.

The wait must cover a client's round trip, including the time that the followers spend on a notification. Otherwise, one
separate notification causes all later notifications to be separate too. With this value, a single client's put takes
1.18 times as long as with etcd. With 0.001, the ratio is 1.35 (`make bench`).
"""
_KEYS: Final = frozenset(("put", "txn", "delete_range"))
_MAX_SEQUENTIAL_ENTRIES: Final = 8
"""The largest number of entries in one commit that is still attributed to a client that writes sequentially."""


class CommitBroadcaster:
    """Decides after each commit whether to send the commit index to the followers now or with the next append."""

    def __init__(self, loop: EventLoop, notify_now: Callable[[], object], notify: Callable[[], object]) -> None:
        """Create the broadcaster.

        Args:
            notify_now: A function that sends the commit index to the followers immediately.
            notify: A function that does the same, but only after this member has responded to its waiting clients.
        """
        self._loop = loop
        self._notify_now = notify_now
        self._notify = notify
        self._committed_at = -MAX_DELAY
        self._is_followed = False  # whether a proposal came within MAX_DELAY of the last commit
        self._waits = False

    def proposed(self) -> None:
        """Record that this member has just submitted proposals to Raft.

        If the previous commit was less than MAX_DELAY seconds ago, a client is probably writing in a loop. The leader
        may then delay sending the new commit index to the followers, and send it together with the client's next write.
        """
        self._is_followed = self._loop.now() < self._committed_at + MAX_DELAY

    def committed(self, entries: list[Entry]) -> None:
        """Tell the followers that ``entries`` are committed, either now or within MAX_DELAY seconds.

        The notification is delayed only if one of this member's clients appears to be writing keys in a loop. The
        append message for the next write can then carry the commit index. The module docstring has the exact rules.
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
        # Waiting for the next append pays off only for a client that writes sequentially, which produces small commits
        # in quick succession. A follower that forwarded an entry cannot wait, because it needs the commit index to
        # respond to its client.
        if is_forwarded or not self._is_followed or len(entries) > _MAX_SEQUENTIAL_ENTRIES:
            self._notify()
        elif not self._waits:
            self._waits = True
            self._loop.later(MAX_DELAY, self._end_wait)

    def _end_wait(self) -> None:
        left = self._committed_at + MAX_DELAY - self._loop.now()
        if left > MAX_DELAY / 10:
            self._loop.later(left, self._end_wait)
        else:
            self._waits = False
            self._notify()
