"""What all connections of this member share."""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple, Protocol

from pyetcd.consensus.rafthttp.dialer import Dialer
from pyetcd.consensus.rafthttp.headers import MemberIdentity
from pyetcd.line_log import LineLog


class SnapshotSink(Protocol):
    """Takes the database of a snapshot; disk.received_snapshot has the real one."""

    def write(self, block: bytes) -> object: ...

    def ready(self, go_on: Callable[[], object]) -> bool:
        """Tell whether more may come; if not, ``go_on`` is called when it may."""

    def finish(self, done: Callable[[BaseException | None], object]) -> object:
        """Take note that the state is complete; ``done`` is called when it is on disk, or with why it is not."""

    def abort(self) -> object:
        """Drop what has come: the rest never will."""


class Raft(Protocol):
    """The member behind the transport: takes messages, and hears what became of those it sent."""

    def received(self, sender: int, message: bytes) -> object:
        """Take a raftpb.Message; an exception here ends the sender's connection."""

    def snapshot_begins(self, message: bytes) -> SnapshotSink:
        """Return the sink for a MsgSnap's database.  Once that is on disk the message comes by ``received``.
        The sender gets the text of an OSError."""

    def process_ended(self, id: int) -> object:
        """Take note that the process of a member has ended; it may start again."""

    def undelivered(self, message: bytes) -> object:
        """Take back a message that was not sent, because no process listened."""

    def unreachable(self, id: int) -> object:
        """Note that a message to this member was lost."""

    def snapshot_sent(self, id: int, arrived: bool) -> object: ...

    def is_removed(self, id: int) -> bool: ...

    def removed(self) -> object:
        """Note that, as a peer says, this member does not belong to the cluster any more."""


class Local(NamedTuple):
    """The parts of this member that connections to its peers need."""

    own: MemberIdentity
    raft: Raft
    dialer: Dialer
    log: LineLog
