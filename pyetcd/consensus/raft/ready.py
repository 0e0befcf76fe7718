"""Defines ``Ready``, a batch of work that the Raft engine returns: what to write, send and apply.

The member must process the fields of a batch by the following rules, for any number of voters (Raft thesis, sections
3.8 and 10.2.1):

1. ``snapshot`` is made durable before any other part of the batch.
2. ``entries`` and then ``hard_state`` are written to the WAL in one write. If ``must_sync`` is true, the WAL is synced
   before :meth:`Engine.persisted` is called. If ``must_sync`` is false, only the commit index has changed, and the new
   commit index may stay in memory until the next synced write. Losing the commit index in a crash is harmless, because
   Raft determines the commit index again.
3. ``messages`` may be sent immediately, during the write. ``messages_after_persist`` are sent only after the write.
4. ``committed`` entries are already durable, locally or on a quorum. They may be applied before, during or after this
   batch's write, but always in order. Their responses may be sent to clients immediately. The applied index is stored
   in the same atomic write as the entries' changes, and then :meth:`Engine.applied` is called.

Batches are numbered. Several batches may be in flight, and they are persisted in order.
"""

from __future__ import annotations

from typing import Any, NamedTuple

from pyetcd.consensus.raft.wal_records import Entry, HardState


class ReadState(NamedTuple):
    """The result of a ReadIndex request.

    The linearizable read that ``context`` identifies may be served once the entry at ``index`` has been applied.
    """

    context: Any
    index: int  # type: ignore[assignment]  # shadows tuple.index


class Ready:
    """A batch of Raft output: entries to write, entries to apply and messages to send.

    The module docstring defines the order of these steps.
    """

    __slots__ = (
        "committed",
        "entries",
        "hard_state",
        "lost",
        "messages",
        "messages_after_persist",
        "must_sync",
        "number",
        "reads",
        "snapshot",
    )

    def __init__(
        self,
        number: int,
        hard_state: HardState | None,
        entries: list[Entry],
        committed: list[Entry],
        must_sync: bool,
    ) -> None:
        #: The sequence number of this batch, starting at 1.
        self.number = number
        #: Written to the WAL after ``entries``, in the same write. None if the hard state is unchanged.
        self.hard_state = hard_state
        #: The new tail of the log. It replaces all existing entries from its first index on.
        self.entries = entries
        #: Durable entries to apply, in order.
        self.committed = committed
        #: If true, sync ``entries`` and ``hard_state`` before persisted(), responses and messages_after_persist.
        self.must_sync = must_sync
        #: (Recipient, raftpb.Message) pairs that may be sent before the write is durable, such as a leader's appends.
        self.messages: list[tuple[int, bytes]] = []
        #: (Recipient, raftpb.Message) pairs to send only after the write is durable, such as votes and acknowledgments.
        self.messages_after_persist: list[tuple[int, bytes]] = []
        #: Reads that were confirmed; serve each once its index is applied.
        self.reads: list[ReadState] = []
        #: Requests that were lost when the leader's process exited. Their entries will never be committed.
        self.lost: list[object] = []
        #: raftpb.Snapshot bytes to make durable BEFORE everything else; replaces the state and the log.
        self.snapshot: bytes | None = None

    def __repr__(self) -> str:
        """Return a summary that appears in logs and that tests compare with expected text.

        An example is ``Ready 3 entries=[2/2] hard=(2,1,1) sync committed=[1/1]``. Entries are shown as term/index, and
        the hard state as (term,vote,commit).
        """
        parts = [f"Ready {self.number}"]
        if self.entries:
            parts.append("entries=" + _span(self.entries))
        if self.hard_state is not None:
            parts.append("hard=({},{},{})".format(*self.hard_state))
        if self.must_sync:
            parts.append("sync")
        if self.committed:
            parts.append("committed=" + _span(self.committed))
        return " ".join(parts)


def _span(entries: list[Entry]) -> str:
    return "[" + " ".join(f"{entry.term}/{entry.index}" for entry in entries) + "]"
