"""A bare Raft core with its WAL on a simulated disk. The state machine is a checksum of all applied entries."""

from __future__ import annotations

import os
from collections.abc import Callable
from functools import partial
from pathlib import Path
from random import Random
from typing import NamedTuple, Protocol
from zlib import crc32

from pyetcd.consensus.raft import Entry, HardState, Ready
from pyetcd.consensus.raft.raftcore import Core
from pyetcd.pb import raft_pb2 as raftpb
from pyetcd.storage.recovery import recover
from pyetcd.storage.wal import WriteAheadLog, create_wal
from pyetcd.storage.wal_reader import SnapshotRecord, WalContents
from tests.simulation.clock import Clock, Killed, Worker
from tests.simulation.process import Process

SEGMENT_SIZE = 3000
HEARTBEAT = 0.1
ELECTION_TICKS = 10
CHECKPOINT_ENTRIES = 20
KEPT_ENTRIES = 5  # the entries that are kept before a checkpoint, for members that lag slightly


class State(NamedTuple):
    """The contents of a checkpoint. ``log`` is the number of the WAL directory that has the later entries."""

    index: int = 0  # type: ignore[assignment]  # shadows tuple.index
    term: int = 0
    checksum: int = 0
    log: int = 0


class Observer(Protocol):
    """An observer of everything that a voter does."""

    def wrote(self, entries: list[Entry]) -> None: ...

    def applied(self, voter: Voter, entry: Entry, checksum: int) -> None: ...

    def acted(self, voter: Voter) -> None: ...

    def recovered(self, voter: Voter) -> None: ...


class Voter(Process):
    """Member ``id`` of a cluster of ``count`` voters. ``send(voter, to, message)`` passes a message to the network."""

    def __init__(
        self,
        id: int,
        count: int,
        clock: Clock,
        directory: Path,
        random: Random,
        observer: Observer,
        send: Callable[[Voter, int, bytes], object],
    ) -> None:
        super().__init__(str(id), clock, directory)
        self.id = id
        self.voters = list(range(1, count + 1))
        self.random = random
        self.observer = observer
        self.send = send
        self.state = State()
        self._unflushed: list[State] = [self.state]  # Only the first state is on disk.

    # -- startup and crashes ----------------------------------------------------------------------------------------

    def open(self) -> None:
        directory = self._log_directory(self.state)
        if not os.path.exists(directory):
            create_wal(directory, b"", self.disk, SEGMENT_SIZE)
        self.wal, contents = self._open_wal(self.state)
        self.hard_state = contents.hard_state
        self.observer.recovered(self)
        self.entries = {entry.index: entry for entry in contents.entries}
        term, vote, commit = self.hard_state
        rows = [entry.row() for entry in contents.entries]
        start = self.state.index, self.state.term
        self.core = Core(self.id, (self.voters, []), (term, vote, max(commit, start[0])), start, rows, ELECTION_TICKS)
        self._persisted_batches = 0  # All batches up to this number are on disk.
        self._saves: dict[int, Callable[[], object]] = {}
        self._randomize_timeout()
        self.loop.later(HEARTBEAT, self._tick)

    def lose_unsynced(self, random: Random | None) -> None:
        self.state = random.choice(self._unflushed) if random else self._unflushed[0]
        self._unflushed = [self.state]

    def _log_directory(self, state: State) -> str:
        return str(self.disk.directory / f"wal-{state.log}")

    def _open_wal(self, state: State) -> tuple[WriteAheadLog, WalContents]:
        contents = recover(self._log_directory(state), state.index, self.disk)
        wal = WriteAheadLog.open(
            contents,
            Worker(self.loop),
            self.loop.soon,
            files=self.disk,
            segment_size=SEGMENT_SIZE,
            max_files=1,
            now=lambda: self.loop.running.now(),
        )
        return wal, contents

    # -- inputs -----------------------------------------------------------------------------------------------------

    def receive(self, message: bytes) -> None:
        """Handle a message from another member."""
        self.core.step(message)
        self._process_ready()

    def propose(self, data: bytes) -> None:
        self.core.propose([data])
        self._process_ready()

    def _tick(self) -> None:
        if self.core.tick(self.timeout):
            self._randomize_timeout()
        self._process_ready()
        self.loop.later(HEARTBEAT, self._tick)

    def _randomize_timeout(self) -> None:
        self.timeout = self.random.randrange(ELECTION_TICKS, 2 * ELECTION_TICKS)

    # -- outputs of the Raft core -----------------------------------------------------------------------------------

    def _process_ready(self) -> None:
        while (batch := self.core.ready()) is not None:
            number, must_sync, hard_state, rows, committed, messages, messages_after, _, snapshot = batch
            self._send(messages)
            self.hard_state = HardState(*hard_state) if hard_state else self.hard_state
            entries = [Entry(*row) for row in rows]
            self.observer.wrote(entries)
            self.entries.update({entry.index: entry for entry in entries})
            ready = Ready(number, self.hard_state if hard_state else None, entries, [], must_sync)
            if snapshot is None:
                self._save(ready, partial(self._send, messages_after))
            else:
                self._restore(raftpb.Snapshot.FromString(snapshot), ready, messages_after)
            if committed:
                self._apply(*committed)
        self.observer.acted(self)

    def _send(self, messages: list[tuple[int, bytes]]) -> None:
        for to, message in messages:
            self.send(self, to, message)

    def _save(self, ready: Ready, then: Callable[[], object]) -> None:
        saved = partial(self._saved, ready.number, then)
        if self.wal.save(ready, saved):
            self.loop.soon(saved, None)

    def _saved(self, number: int, then: Callable[[], object], error: BaseException | None) -> None:
        """Report each batch to Raft as persisted after all earlier batches are persisted."""
        if error is not None:
            raise Killed from error
        self._saves[number] = then
        while self._persisted_batches + 1 in self._saves:
            self._persisted_batches += 1
            self.core.persisted(self._persisted_batches)
            self._saves.pop(self._persisted_batches)()
        self._process_ready()

    def _apply(self, first: int, last: int) -> None:
        for index in range(first, last + 1):
            entry = self.entries[index]
            self.state = State(index, entry.term, crc32(entry.data, self.state.checksum), self.state.log)
            self.observer.applied(self, entry, self.state.checksum)
        self._unflushed.append(self.state)
        self.core.applied(last)
        if last - self._unflushed[0].index >= CHECKPOINT_ENTRIES:
            self._checkpoint()

    # -- checkpoints and snapshots ----------------------------------------------------------------------------------

    def _checkpoint(self) -> None:
        """Flush the state, record the checkpoint in the WAL, and then discard the entries that are no longer needed."""
        self._unflushed = [self.state]
        index, term = self.state[:2]
        self.wal.save_snapshot(SnapshotRecord(index, term), None, partial(self._recorded, index))

    def _recorded(self, index: int, error: BaseException | None) -> None:
        if error is not None:
            raise Killed from error
        self.wal.release(index)
        self.core.compact(index - KEPT_ENTRIES)

    def _restore(self, snapshot: raftpb.Snapshot, ready: Ready, messages: list[tuple[int, bytes]]) -> None:
        """Install a snapshot and start a new WAL, because the old WAL may conflict with the snapshot.

        The new WAL, including this member's vote, is on disk before the state that refers to that WAL takes effect.
        """
        index, term = snapshot.metadata.index, snapshot.metadata.term
        logs = len(list(self.disk.directory.glob("wal-*")))
        state = State(index, term, int.from_bytes(snapshot.data, "big"), logs)
        create_wal(self._log_directory(state), b"", self.disk, SEGMENT_SIZE, index=index + 1)
        self.wal, _ = self._open_wal(state)
        ready = Ready(ready.number, self.hard_state, ready.entries, [], True)
        self._save(ready, partial(self._restored, state, messages))

    def _restored(self, state: State, messages: list[tuple[int, bytes]]) -> None:
        self.state = state
        self._unflushed = [state]
        self.core.applied(state.index)
        self._send(messages)
