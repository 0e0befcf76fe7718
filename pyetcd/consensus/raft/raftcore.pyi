"""The Raft extension for multi-node clusters. It is built from raftcore/, during or after the installation.

ValueError means that a call was rejected and had no effect. RuntimeError means that Raft has stopped, and the process
must exit.

Committed entries are returned as a (first, last) pair of indexes, because an earlier batch has returned the entries.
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
    list[_Sent],  # messages that may be sent immediately
    list[_Sent],  # messages to send after the batch is on disk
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
        earlier: Sequence[_Row] = (),
    ) -> Core:
        """Start a member. ``applied`` is the index and term of the last applied entry, and ``entries`` follow it.

        Without ``pre_vote``, the member campaigns without first checking whether it could win. ``earlier`` are the
        entries that end at ``applied``, which the member can send to lagging members.
        """

    def bootstrap(self, entries: Sequence[_Row]) -> None:
        """Add the first entries of a new cluster. They have term 1 and are committed without a vote."""

    def go_on_leading(self) -> None:
        """Continue as the leader of the current term, whose election the single-node engine has won."""

    def tick(self, timeout: int) -> bool:
        """Advance by one heartbeat interval.

        Return True if this member starts an election because ``timeout`` ticks have passed without a leader.
        """

    def campaign(self) -> bool:
        """Start an election. Return False if a write has to finish first."""

    def step(self, message: bytes) -> bool:
        """Process a raftpb.Message from another member. Return False if the message is ignored."""

    def propose(self, batch: Sequence[bytes]) -> int | None:
        """Propose entries, and return the index of the first new entry.

        Return 0 if the entries are forwarded to the leader, or None if no leader accepts them.
        """

    def propose_conf_change(self, data: bytes) -> int | None:
        """Propose one raftpb.ConfChange. The result is the same as for ``propose``."""

    def apply_conf_change(self, kind: int, member: int) -> _Members:
        """Apply a membership change and return the new membership.

        Call this for every membership entry. A ``member`` of 0 changes nothing.
        """

    def read_index(self, context: bytes) -> None:
        """Request a read index. The request can be lost, so the caller must retry."""

    def transfer_leader(self, member: int) -> None: ...
    def forget_leader(self, leader: int) -> int | None:
        """Record that the leader's process has exited.

        Return how many voters should campaign before this member, or None if this member should not campaign.
        """

    def tell_commit(self) -> None:
        """Send the commit index to the followers, unless an append has already carried it."""

    def report_unreachable(self, member: int) -> None: ...
    def report_snapshot(self, member: int, arrived: bool) -> None: ...
    def ready(self) -> _Batch | None:
        """Return the next batch of entries and messages to write, apply and send.

        pyetcd.consensus.raft.ready defines the order of its parts.
        """

    def persisted(self, number: int) -> None: ...
    def applied(self, index: int) -> None: ...
    def compact(self, index: int) -> None:
        """Discard the log up to ``index``. Entries that are not applied yet are kept."""

    def status(self) -> tuple[int, int, int, int, int, int]:
        """Return the role, term, leader, last index, commit index and applied index.

        The role is 0 for a follower, 1 for a candidate and 2 for the leader.
        """

    def leader(self) -> int: ...
    def last_index(self) -> int: ...
    def may_have_ready(self) -> bool:
        """Return False if ``ready`` would return None."""

    def is_replicating(self) -> bool:
        """Return whether this member is the leader and has entries that are not committed yet."""

    def progress(self) -> list[tuple[int, int, bool]]:
        """Return each member's ID, its last matching index, and whether it was recently active."""
