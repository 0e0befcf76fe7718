"""What the member needs of consensus; both engines have it, of one voter and of a member among others."""

from __future__ import annotations

from collections.abc import Sequence
from enum import Enum
from typing import Protocol

from pyetcd.consensus.raft.conf_change import ConfChange
from pyetcd.consensus.raft.ready import Ready


class Role(Enum):
    """A member's part in the current term."""

    FOLLOWER = "follower"
    CANDIDATE = "candidate"
    LEADER = "leader"


class Engine(Protocol):
    """Values in, :class:`Ready` out.  Nothing here blocks, waits or looks at a clock."""

    @property
    def is_alone(self) -> bool:
        """Whether there is no other member: what is on this disk is committed, and reads ask nobody."""

    @property
    def role(self) -> Role: ...
    @property
    def node_id(self) -> int: ...
    @property
    def term(self) -> int: ...
    @property
    def leader(self) -> int:
        """Member id of the leader, 0 when there is none."""

    @property
    def last_index(self) -> int: ...
    @property
    def commit_index(self) -> int: ...
    @property
    def applied_index(self) -> int: ...

    def propose(self, batch: Sequence[tuple[bytes, object]]) -> None:
        """Append ``(data, request)`` pairs, one entry each.  Raises NoLeader when there is no leader to take them."""

    def propose_conf_change(self, data: bytes, request: object = None) -> None:
        """Append one membership change (raftpb.ConfChange bytes).  Raises NoLeader."""

    def apply_conf_change(self, change: ConfChange) -> None:
        """Let a committed change that was not refused take effect; call it before :meth:`applied` with its index."""

    def read_index(self, context: object) -> None:
        """Ask for a linearizable read; a later Ready answers in ``reads``.  Raises NoLeader."""

    @property
    def last_question(self) -> int:
        """Number of the newest question to the leader that ``read_index`` led to; 0 before the first."""

    def matched(self) -> dict[int, int]:
        """Return the index up to which each member's log is known to be the leader's; the leader knows it."""

    def transfer_leader(self, member: int) -> None:
        """Have ``member`` stand for election at once, as soon as its log is complete.  It may fail, silently."""

    def process_ended(self, member: int) -> None:
        """Note that the process of ``member`` has ended; a leader that starts again is a follower."""

    def take_back(self, message: bytes) -> list[tuple[bytes, object]]:
        """Return this member's proposals in a raftpb.Message that no process has received; they may be made again."""

    def tell_commit(self) -> None:
        """Have followers hear of what was committed since the last append to them."""

    def report_unreachable(self, member: int) -> None:
        """Note that a message to ``member`` was lost."""

    def report_snapshot(self, member: int, arrived: bool) -> None:
        """Note whether the state sent to ``member`` has arrived; until then it gets no entries."""

    def compact(self, index: int) -> None:
        """Forget the log up to ``index``; members that need more of it get the whole state."""

    def ready(self) -> Ready | None:
        """Return the next batch of work, None when there is none."""

    def persisted(self, ready: Ready) -> None:
        """Note that ``ready`` and every batch before it is on disk (or, without must_sync, queued for the disk)."""

    def applied(self, index: int) -> None:
        """Note that everything up to ``index`` is in the state."""

    def campaign(self) -> None:
        """Stand for election now."""

    def tick(self) -> None:
        """Note that a heartbeat interval has gone by."""

    def step(self, message: bytes) -> None:
        """Take a raftpb.Message from a peer."""
