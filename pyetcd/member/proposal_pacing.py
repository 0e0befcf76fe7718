"""Delays new proposals while Raft is replicating earlier proposals, so that the new proposals form one batch.

Larger batches are more efficient, because even the smallest batch costs every member a WAL sync and several messages.

If the network between the members is slow, proposals are not delayed. The network delay dominates in such a cluster,
and waiting would only add latency.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from pyetcd.base.event_loop_interface import EventLoop

MAX_WAIT: Final = 0.01
"""Seconds after a batch was submitted until the next batch is submitted in any case."""


class ProposalPacer:
    """Delays proposals briefly in a multi-node cluster, so that Raft replicates them in larger batches.

    Proposals wait until the previous batch is replicated, but no longer than MAX_WAIT seconds. Before the member
    submits proposals, it must ask for permission by calling ``may_submit()``.

    Args:
        wake: A callback that runs when the maximum wait is over. The member must then call ``may_submit()`` again.

    Attributes:
        is_fast_network: True if the network is fast, which means that the current leader has replicated a batch within
            MAX_WAIT seconds. Proposals are delayed only while this attribute is True.
    """

    def __init__(self, loop: EventLoop, wake: Callable[[], object]) -> None:
        self.is_fast_network = False
        self._loop = loop
        self._wake = wake
        self._submitted_at = -MAX_WAIT
        self._has_timer = False

    def may_submit(self, is_replicating: bool) -> bool:
        """Return whether the waiting proposals may be submitted now. If so, the caller must submit them.

        ``is_replicating`` tells whether the previous batch is still in flight.
        """
        now = self._loop.now()
        left = self._submitted_at + MAX_WAIT - now
        if not (is_replicating and self.is_fast_network and left > MAX_WAIT / 10):
            self._submitted_at = now
            return True
        if not self._has_timer:
            self._has_timer = True
            self._loop.later(left, self._end_wait)
        return False

    def replicated(self) -> None:
        """Record that Raft has replicated all submitted proposals."""
        self.is_fast_network = self.is_fast_network or self._loop.now() < self._submitted_at + MAX_WAIT

    def leader_changed(self) -> None:
        """Stop delaying proposals, because the new leader may be farther away than the old leader.

        The delays resume once a batch is replicated within MAX_WAIT seconds.
        """
        self.is_fast_network = False
        self._submitted_at = -MAX_WAIT

    def _end_wait(self) -> None:
        self._has_timer = False
        self._wake()
