"""The interface that the single-node and multi-node Raft engines both implement."""

from __future__ import annotations

from collections.abc import Sequence
from enum import Enum
from typing import Protocol

from pyetcd.consensus.raft.conf_change import ConfChange
from pyetcd.consensus.raft.ready import Ready


class Role(Enum):
    """A member's role in the current term."""

    FOLLOWER = "follower"
    CANDIDATE = "candidate"
    LEADER = "leader"


class Engine(Protocol):
    """A Raft engine, which receives events and returns :class:`Ready` values. It never blocks or reads a clock."""

    holds_forwarded: bool
    """While this is set, :meth:`ready` does not append the proposals that other members have forwarded."""

    @property
    def is_single_node(self) -> bool:
        """Whether this is the only member.

        If so, an entry is committed once it is on disk, and reads need no quorum.
        """

    @property
    def role(self) -> Role: ...
    @property
    def node_id(self) -> int: ...
    @property
    def term(self) -> int: ...
    @property
    def leader(self) -> int:
        """The member ID of the leader, or 0 if there is no leader."""

    @property
    def last_index(self) -> int: ...
    @property
    def commit_index(self) -> int: ...
    @property
    def applied_index(self) -> int: ...

    @property
    def may_have_ready(self) -> bool:
        """True if :meth:`ready` may have work to return. If this property is False, :meth:`ready` returns None."""

    @property
    def is_replicating(self) -> bool:
        """True while a proposal is being replicated.

        On the leader, this means that the log has uncommitted entries. On a follower, this means that the follower's
        latest proposal has not appeared in the follower's log yet.
        """

    @property
    def has_forwarded(self) -> bool:
        """True if any proposals forwarded by other members are still waiting to be appended to this member's log."""

    def propose(self, batch: Sequence[tuple[bytes, object]]) -> None:
        """Append one entry for each ``(data, request)`` pair. Raises NoLeader if no leader can accept them."""

    def propose_conf_change(self, data: bytes, request: object = None) -> None:
        """Append one membership change (raftpb.ConfChange bytes).

        Raises NoLeader if no leader can accept the change.
        """

    def apply_conf_change(self, change: ConfChange) -> None:
        """Apply a committed and validated membership change.

        Call this method before you call :meth:`applied` with the index of the entry that contains the change.
        """

    def read_index(self, context: object) -> None:
        """Request a read index for the linearizable read that ``context`` identifies.

        The engine delivers the read index later, in ``Ready.reads``. Raises NoLeader if this member knows of no leader.
        """

    @property
    def last_read_index_id(self) -> int:
        """The ID of this member's latest ReadIndex request, for use in log messages, or 0 before the first request."""

    def matched(self) -> dict[int, int]:
        """Return, for each member, the last index at which its log matches the leader's log.

        Only the leader knows these indexes.
        """

    def transfer_leader(self, member: int) -> None:
        """Transfer leadership to ``member`` as soon as its log is up to date. The transfer can fail silently."""

    def peer_exited(self, member: int) -> None:
        """Record that the process of ``member`` has exited.

        If that member was the leader, the cluster now has no leader. This holds even if the member restarts
        immediately, because a member always restarts as a follower.
        """

    def reclaim_proposals(self, message: bytes) -> list[tuple[bytes, object]]:
        """Extract this member's proposals from a raftpb.Message that could not be delivered.

        Return ``(data, request)`` pairs, which the caller can pass to :meth:`propose` again.
        """

    def broadcast_commit(self) -> None:
        """Send the current commit index to each follower that has not received that index yet."""

    def report_unreachable(self, member: int) -> None:
        """Record that a message to ``member`` was lost."""

    def report_snapshot(self, member: int, arrived: bool) -> None:
        """Record whether the snapshot that was sent to ``member`` has arrived.

        After the leader sends a snapshot, it sends no entries to ``member`` until this method is called.
        """

    def compact(self, index: int) -> None:
        """Discard the log up to ``index``. Members that need the discarded entries receive a snapshot."""

    def ready(self) -> Ready | None:
        """Return Raft's pending work: entries to save, entries to apply and messages to send.

        Return None if there is no work.
        """

    def persisted(self, ready: Ready) -> None:
        """Record that ``ready`` and all earlier batches are on disk.

        If ``ready.must_sync`` is false, this method may be called as soon as the batch is queued for writing.
        """

    def applied(self, index: int) -> None:
        """Record that all entries up to ``index`` are applied."""

    def campaign(self) -> None:
        """Start an election now."""

    def tick(self) -> None:
        """Advance time by one heartbeat interval."""

    def step(self, message: bytes) -> None:
        """Process a raftpb.Message from a peer."""
