"""Raft for a member among others, compiled from raftcore/; there only when Rust was at hand when pyetcd was installed.

ValueError: refused, nothing has happened.  RuntimeError: raft has stopped, and so must the process.
Lists of committed entries are given as (first, last) index: each entry was handed out before.
"""

from collections.abc import Sequence
from typing import TypeAlias, final

_Row: TypeAlias = tuple[int, int, int, bytes]  # term, index, type, data
_Sent: TypeAlias = tuple[int, bytes]  # member, raftpb.Message
_Members: TypeAlias = tuple[list[int], list[int]]  # voters, learners
_Batch: TypeAlias = tuple[
    int,  # number
    bool,  # must be synced
    tuple[int, int, int] | None,  # hard state: term, vote, commit
    list[_Row],  # new tail of the log
    tuple[int, int] | None,  # committed
    list[_Sent],  # messages that may leave at once
    list[_Sent],  # messages that leave once the batch is on disk
    list[tuple[bytes, int]],  # confirmed reads: context and index
    bytes | None,  # raftpb.Snapshot that replaces state and log
]

VERSION: int

@final
class Core:
    def __new__(
        cls,
        id: int,
        members: tuple[Sequence[int], Sequence[int]],
        hard_state: tuple[int, int, int],
        applied: tuple[int, int],
        entries: Sequence[_Row],
        election_ticks: int,
        pre_vote: bool = True,
    ) -> Core:
        """A member at its start.  ``applied``: index and term of the last entry in the state; ``entries`` follow it.
        Without ``pre_vote`` it stands for election without asking first whether it could win."""

    def bootstrap(self, entries: Sequence[_Row]) -> None:
        """The first entries of a cluster that never ran, committed by decree, in term 1."""

    def go_on_leading(self) -> None:
        """The only voter has led in its term without this engine, and goes on in it."""

    def tick(self, timeout: int) -> bool:
        """One heartbeat interval went by.  True: without a leader for ``timeout`` of them, this member stands."""

    def campaign(self) -> bool:
        """Stand for election; False when a write has to end before."""

    def step(self, message: bytes) -> bool:
        """Take a raftpb.Message of another member; False when there is no use for it."""

    def propose(self, batch: Sequence[bytes]) -> int | None:
        """Index of the first new entry, 0 when they go to the leader, None when there is no leader to take them."""

    def propose_conf_change(self, data: bytes) -> int | None:
        """The same for one raftpb.ConfChange."""

    def apply_conf_change(self, kind: int, member: int) -> _Members:
        """Who belongs to the cluster from here on.  To be called for every such entry; 0 as member changes nothing."""

    def read_index(self, context: bytes) -> None:
        """Ask up to where a read must wait.  Questions get lost: ask again."""

    def transfer_leader(self, member: int) -> None: ...
    def forget_leader(self, leader: int) -> int | None:
        """Its process has ended.  How many voters should stand for election before this member; None: it should not."""

    def tell_commit(self) -> None:
        """Tell followers up to where entries are committed, if no append has since they were."""

    def report_unreachable(self, member: int) -> None: ...
    def report_snapshot(self, member: int, arrived: bool) -> None: ...
    def ready(self) -> _Batch | None:
        """What is to be done, in the order of pyetcd.consensus.raft.ready."""

    def persisted(self, number: int) -> None: ...
    def applied(self, index: int) -> None: ...
    def compact(self, index: int) -> None:
        """Forget the log up to ``index``; what is not applied stays."""

    def status(self) -> tuple[int, int, int, int, int, int]:
        """Role (0 follower, 1 candidate, 2 leader), term, leader, last index, commit index, applied index."""

    def progress(self) -> list[tuple[int, int, bool]]:
        """Of each member: id, last index it is known to have, whether it was heard of lately."""
