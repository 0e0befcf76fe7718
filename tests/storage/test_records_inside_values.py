"""Recovery does not mistake a client's value for WAL records, and still detects the loss of committed entries."""

import pytest

from pyetcd.consensus.raft import Entry, HardState
from pyetcd.storage.file_ops import FileOps
from pyetcd.storage.wal_codec import RecordEncoder, RecordType
from pyetcd.storage.wal_reader import CorruptWal
from tests.storage.stepped import SteppedLog


def at_every_alignment(records):
    return (records + b".") * 8


def stored_wal():
    encoder = RecordEncoder()
    return b"".join(encoder.record(kind, b"x") + encoder.hard_state(9, 1, 99) for kind in RecordType) + bytes(8)


def damaged_log(directory, value, zeroed, committed):
    """Write entry 1, then entries 2 and 3 as one batch, and zero a byte range that is relative to that batch."""
    log = SteppedLog(directory, FileOps(durable=False))
    log.save(Entry(2, 1, 0, b"first"), state=HardState(2, 1, 1))
    start = log.wal.size
    log.save(*(Entry(2, index, 0, value + b"z" * 8000 + value) for index in (2, 3)))
    if committed:
        log.save(state=HardState(2, 1, 3))
    log.close()
    with open(next(directory.glob("*.wal")), "r+b") as file:
        file.seek(start + zeroed.start)
        file.write(bytes(len(zeroed)))
    return log


MIDDLE = at_every_alignment(stored_wal()), range(4000, 6000)
END = at_every_alignment(stored_wal()), range(4000, 40000)
BEGINNING = at_every_alignment(RecordEncoder(7).hard_state(9, 1, 99)), range(1024)


@pytest.mark.parametrize("damage", [BEGINNING, MIDDLE, END], ids=["beginning", "middle", "end"])
def test_torn_write_is_dropped_although_its_values_resemble_records(damage, tmp_path):
    assert damaged_log(tmp_path / "wal", *damage, committed=False).read().last_index == 1


@pytest.mark.parametrize("damage", [BEGINNING, MIDDLE], ids=["beginning", "middle"])
def test_same_damage_is_reported_as_corruption_if_the_entries_were_committed(damage, tmp_path):
    with pytest.raises(CorruptWal, match="entry 3 was committed"):
        damaged_log(tmp_path / "wal", *damage, committed=True).read()
