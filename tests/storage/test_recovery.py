"""WAL recovery returns the log that Raft had, after any legal history of writes and crashes."""

from __future__ import annotations

from pathlib import Path
from random import Random

import pytest

from pyetcd.consensus.raft import Entry, EntryType, HardState
from pyetcd.consensus.raft.wal_records import with_min_term
from pyetcd.server.datadir.check.report import Part
from pyetcd.server.datadir.check.wal import check_position, check_wal
from pyetcd.server.datadir.etcd_directory import read_tail
from pyetcd.storage.file_ops import FileOps
from pyetcd.storage.wal import create_wal
from pyetcd.storage.wal_reader import CorruptWal, SnapshotRecord, read_wal
from tests.storage.stepped import METADATA, SteppedLog


def open_log(directory: Path, segment_size: int = 4096) -> SteppedLog:
    return SteppedLog(directory, FileOps(durable=False), segment_size=segment_size)


def entries(term: int, first: int, last: int) -> list[Entry]:
    return [Entry(term, index, 0, b"%d/%d" % (term, index)) for index in range(first, last + 1)]


def record_snapshot(log: SteppedLog, index: int, term: int) -> None:
    log.wal.save_snapshot(SnapshotRecord(index, term), None, log.heard.append)
    log.settle()


class Follower:
    """A reference model of a Raft follower, which also writes every change of its log to a real WAL."""

    def __init__(self, directory: Path, random: Random) -> None:
        self.directory, self.random = directory, random
        self.segment_size = random.choice((150, 600, 100_000))
        self.wal = open_log(directory, self.segment_size)
        self.log: dict[int, Entry] = {}  # by index; a snapshot leaves only its last entry
        self.term = 2
        self.commit = 0
        self.flushed = 0  # the lowest index at which a crash can leave the database
        self.abandoned: list[Entry] = []  # the last entries of snapshots that were recorded but not installed

    @property
    def last(self) -> int:
        return max(self.log, default=0)

    def term_at(self, index: int) -> int:
        return self.log[index].term if index else 2

    def save(self, *new: Entry) -> None:
        self.wal.save(*new, state=HardState(self.term, 0, self.commit))
        self.wal.settle()

    def append(self, first: int = 0, term: int = 0) -> None:
        first = first or self.last + 1
        term = term or self.random.randint(self.term_at(first - 1), self.term)
        size = self.random.choice((0, 10, 200))
        new = [Entry(term, first + n, 0, self.random.randbytes(size)) for n in range(self.random.randint(1, 6))]
        self.log = {index: entry for index, entry in self.log.items() if index < first}
        self.log |= {entry.index: entry for entry in new}
        self.save(*new)

    def overwrite(self) -> None:
        """Follow a new leader whose log has a higher or a lower term at an uncommitted index."""
        if self.last > self.commit:
            self.term += 2
            first = self.random.randint(self.commit + 1, self.last)
            terms = range(self.term_at(first - 1), self.term + 1)
            self.append(first, self.random.choice([term for term in terms if term != self.term_at(first)]))

    def advance_commit(self) -> None:
        commit = self.random.randint(self.commit, self.last)
        # An abandoned snapshot was committed, so no other entry can be committed at its index.
        if all(
            self.term_at(entry.index) == entry.term for entry in self.abandoned if self.commit < entry.index <= commit
        ):
            self.commit = commit
            self.save()

    def checkpoint(self) -> None:
        if self.commit > self.flushed:
            self.flushed = self.random.randint(self.flushed + 1, self.commit)
            record_snapshot(self.wal, self.flushed, self.term_at(self.flushed))
            self.wal.wal.release(self.flushed)

    def receive_snapshot(self) -> None:
        """Receive a snapshot that does not match the log.

        A crash can occur before or after the database is replaced.
        """
        index = self.random.randint(self.commit + 1, self.last + 3)
        terms = range(self.term_at(self.commit), self.term + 3)
        term = self.random.choice([term for term in terms if index > self.last or term != self.term_at(index)])
        if any(entry.index == index for entry in self.abandoned):
            return
        record_snapshot(self.wal, index, term)
        outcome = self.random.choice(("crash before", "crash after", "installed"))
        if outcome == "crash before":
            self.abandoned.append(Entry(term, index))
            self.restart()
            return
        self.log, self.commit, self.flushed = {index: Entry(term, index)}, index, index
        self.term = max(self.term, term)
        if outcome == "crash after":
            self.restart()
        self.save()
        self.wal.wal.release(index)

    def restart(self) -> None:
        """Compare recovery with the model for several possible applied indexes, and then continue from one of them."""
        self.wal.close()
        for applied in {self.flushed, self.random.randint(self.flushed, self.commit), self.commit}:
            expected = [entry for entry in self.log.values() if entry.index > applied]
            part = Part("log")
            checked = check_wal(self.wal.directory, part, applied, is_pyetcd=True)
            assert checked is not None, part.problems
            check_position(checked, applied, self.term_at(applied) if applied else 0, part)
            assert part.passed, part.problems
            for contents in (self.wal.read(applied), read_tail(self.wal.directory, applied)[0], checked):
                assert [entry for entry in contents.entries if entry.index > applied] == expected
                assert contents.last_index == self.last
                assert contents.earlier == [self.log.get(entry.index) for entry in contents.earlier]
                assert with_min_term(contents.hard_state, self.term_at(applied)).term == self.term
        self.flushed = self.random.randint(self.flushed, self.commit)
        self.wal = SteppedLog(self.directory, self.wal.files, segment_size=self.segment_size, applied=self.flushed)


@pytest.mark.parametrize("seeds", [range(20), pytest.param(range(20, 150), marks=pytest.mark.release)], ids=str)
def test_follower_recovers_the_expected_raft_log_after_random_storage_operations(tmp_path: Path, seeds: range) -> None:
    for seed in seeds:
        print("seed", seed)
        follower = Follower(tmp_path / str(seed), Random(seed))
        follower.save()
        steps = [follower.append, follower.overwrite, follower.advance_commit] * 2
        steps += [follower.checkpoint, follower.receive_snapshot, follower.restart]
        for step in (*follower.random.choices(steps, k=30), follower.restart):
            step()
        follower.wal.close()


def test_wal_reader_also_returns_entries_that_are_already_applied(tmp_path: Path) -> None:
    """A leader needs those entries to send them to lagging members."""
    log = open_log(tmp_path / "wal")
    log.save(*entries(2, 1, 6), state=HardState(2, 0, 0))
    log.save(*entries(3, 4, 9), state=HardState(3, 0, 7))
    log.close()
    assert log.read(7).earlier == [*entries(2, 1, 3), *entries(3, 4, 7)]


def test_new_leader_can_overwrite_uncommitted_entries_with_an_entry_that_has_a_lower_term(tmp_path: Path) -> None:
    """The entry comes from the log of the new leader, and its term is lower than that of the replaced entries."""
    log = open_log(tmp_path / "wal")
    log.save(*entries(2, 1, 2), *entries(3, 3, 5), state=HardState(3, 0, 0))
    log.save(*entries(2, 3, 3), *entries(4, 4, 4), state=HardState(4, 0, 0))
    log.close()
    assert log.read().entries == entries(2, 1, 3) + entries(4, 4, 4)


@pytest.mark.parametrize("first", [3, 4])
def test_wal_is_reported_as_corrupt_if_the_term_decreases_from_one_entry_to_the_next(
    tmp_path: Path, first: int
) -> None:
    log = open_log(tmp_path / "wal")
    log.save(*entries(3, 1, 3), *entries(2, first, first))
    log.close()
    with pytest.raises(CorruptWal, match=f"the term decreases from 3 to 2 at entry {first}"):
        log.read()


def test_overwritten_entries_are_not_replayed_even_if_their_replacements_are_already_applied(
    tmp_path: Path,
) -> None:
    log = open_log(tmp_path / "wal")
    log.save(*entries(2, 1, 40), state=HardState(2, 0, 0))
    log.save(*entries(3, 3, 4), state=HardState(3, 0, 2))
    log.close()
    assert (log.read(4).entries, log.read(4).last_index) == ([], 4)


def test_recovery_discards_uncommitted_old_term_entries_that_were_imported_after_a_snapshot(tmp_path: Path) -> None:
    """An earlier pyetcd version imported such entries from etcd."""
    create_wal(str(tmp_path / "wal"), METADATA, segment_size=4096, index=9)
    log = SteppedLog(tmp_path / "wal", applied=8)
    record_snapshot(log, 8, 5)
    log.save(*entries(2, 9, 10), state=HardState(5, 0, 8))
    log.close()
    assert (log.read(8).entries, log.read(8).last_index) == ([], 8)


@pytest.mark.parametrize(("commit", "later"), [(6, []), (4, entries(3, 7, 8))])
def test_recovery_keeps_entries_after_the_snapshot_index_even_if_they_have_an_older_term(commit, later, tmp_path):
    log = open_log(tmp_path / "wal")
    log.save(*entries(2, 1, 6), state=HardState(2, 0, 0))
    log.save(*later, state=HardState(3, 0, commit))
    record_snapshot(log, 4, 3)
    log.close()
    assert log.read(4).entries == [*entries(2, 5, 6), *later]


def test_recovery_fails_if_the_wal_continues_from_a_snapshot_that_is_newer_than_the_database(tmp_path: Path) -> None:
    log = open_log(tmp_path / "wal")
    log.save(*entries(2, 1, 9), state=HardState(2, 0, 0))
    record_snapshot(log, 5, 3)
    log.save(*entries(3, 6, 7), state=HardState(3, 0, 5))
    log.close()
    with pytest.raises(CorruptWal, match="continues from a snapshot at entry 5, but the database is at entry 2"):
        log.read(2)


@pytest.mark.parametrize("lost_sector", [1, 2, 3, 4])
def test_wal_with_a_torn_first_write_counts_as_empty_and_can_be_created_again(tmp_path: Path, lost_sector: int) -> None:
    log = open_log(tmp_path / "wal")
    log.save(*(Entry(1, index, EntryType.CONF_CHANGE, b"x" * 700) for index in (1, 2, 3)), state=HardState(1, 0, 3))
    log.worker.step()
    (segment,) = Path(log.directory).glob("*.wal")
    torn = bytearray(segment.read_bytes())  # the power fails during the first write, before the second
    log.close()
    assert read_wal(log.directory).hard_state.commit == 3
    torn[512 * lost_sector : 512 * (lost_sector + 1)] = bytes(512)
    segment.write_bytes(torn)
    assert log.read().needs_bootstrap
    create_wal(log.directory, METADATA, segment_size=4096)
    assert log.read().last_index == 0
