"""WAL recovery on real files after a power loss during the last write, after corruption and after disk errors."""

from __future__ import annotations

import errno
import os
import shutil
from collections.abc import Callable
from pathlib import Path
from random import Random

import pytest

from pyetcd.consensus.raft import Entry, HardState
from pyetcd.errors import DiskFailure
from pyetcd.storage.file_ops import FileOps
from pyetcd.storage.recovery import recover
from pyetcd.storage.wal_reader import CorruptWal, list_segments
from pyetcd.storage.wal_segment_writer import WalLocked
from tests.storage.stepped import SteppedLog

pytestmark = pytest.mark.usefixtures("process_exit")

SEGMENT = 16 << 10
OPENED = 8  # the number of file operations that opening a new WAL takes


def value(index: int, size: int = 700) -> Entry:
    return Entry(2, index, 0, b"%d." % index + bytes(range(1, 251)) * (size // 250))


def written(path: Path) -> tuple[SteppedLog, int, int]:
    """Return a WAL with three acknowledged entries and one more write, and the start and end offsets of that write."""
    log = SteppedLog(path, segment_size=SEGMENT)
    log.save(value(1), value(2), value(3), state=HardState(2, 7, 0))
    log.settle()
    start = log.read().tail_offset
    log.save(value(4, 200), value(5, 750), state=HardState(2, 7, 3))
    log.close()
    return log, start, log.read().tail_offset


def survives(path: Path, acknowledged: int = 3) -> int:
    """Open the WAL, append to it and read it again. Return the number of entries that the WAL had.

    No acknowledged entry may be missing.
    """
    log = SteppedLog(path, FileOps(durable=False), segment_size=SEGMENT)
    entries = log.contents.entries
    assert entries == [value(1), value(2), value(3), value(4, 200), value(5, 750)][: len(entries)]
    assert len(entries) >= acknowledged
    log.save(Entry(3, len(entries) + 1, 0, b"next"), state=HardState(3, 7, 3))
    log.close()
    assert log.read().entries == [*entries, Entry(3, len(entries) + 1, 0, b"next")]
    assert os.path.getsize(log.contents.segments[0].path) == SEGMENT
    return len(entries)


def variants(tmp_path: Path, data: bytes) -> Path:
    """Return a WAL directory that has ``data`` as its only segment."""
    shutil.rmtree(tmp_path / "cut", ignore_errors=True)
    shutil.copytree(tmp_path / "wal", tmp_path / "cut")
    segment = list_segments(str(tmp_path / "cut"))[0]
    Path(segment.path).write_bytes(data)
    return tmp_path / "cut"


@pytest.mark.all
def test_wal_recovers_when_the_last_write_is_truncated_at_any_byte(tmp_path: Path) -> None:
    log, start, end = written(tmp_path / "wal")
    data = Path(log.contents.segments[0].path).read_bytes()
    seen = set()
    for cut in range(start, end):
        directory = variants(tmp_path, data[:cut])
        seen.add(survives(directory))
        broken = [name for name in os.listdir(directory) if name.endswith(".broken")]
        if broken:
            assert (directory / broken[0]).read_bytes() == data[:cut]
    assert seen == {3, 4, 5}


@pytest.mark.all
def test_wal_recovers_if_any_suffix_of_the_last_write_is_replaced_with_zeros(tmp_path: Path) -> None:
    log, start, end = written(tmp_path / "wal")
    data = Path(log.contents.segments[0].path).read_bytes()
    assert {survives(variants(tmp_path, data[:cut] + bytes(len(data) - cut))) for cut in range(start, end)} == {3, 4, 5}


def test_wal_recovers_when_any_sectors_of_the_last_write_are_missing(tmp_path: Path) -> None:
    """The disk may write any subset of the sectors in any order. Unwritten sectors keep their old contents."""
    log, start, end = written(tmp_path / "wal")
    data = Path(log.contents.segments[0].path).read_bytes()
    before = data[:start] + bytes(len(data) - start)
    sectors = range(start // 512, (end + 511) // 512)
    for subset in range(2 ** len(sectors)):
        torn = bytearray(data)
        for bit, sector in enumerate(sectors):
            if subset >> bit & 1:
                torn[sector * 512 : sector * 512 + 512] = before[sector * 512 : sector * 512 + 512]
        survives(variants(tmp_path, bytes(torn)))


def test_torn_wal_is_not_repaired_while_another_process_has_locked_it(tmp_path: Path) -> None:
    log = SteppedLog(tmp_path / "wal", segment_size=SEGMENT)
    log.save(value(1))
    path = Path(log.contents.segments[0].path)
    half = path.read_bytes().rstrip(b"\0")[:-7]
    path.write_bytes(half)
    with pytest.raises(WalLocked, match="is locked by another process"):
        log.read()
    assert path.read_bytes() == half and os.listdir(log.directory) == [path.name]
    log.close()


def test_corrupt_byte_in_a_wal_segment_is_reported_with_file_and_offset(tmp_path: Path) -> None:
    log, start, _ = written(tmp_path / "wal")
    data = Path(log.contents.segments[0].path).read_bytes()
    offsets = set()
    for position in Random(1).sample(range(start), 200):
        broken = data[:position] + bytes([data[position] ^ 0x55]) + data[position + 1 :]
        directory = variants(tmp_path, broken)
        segment = list_segments(str(directory))[0].path
        try:
            contents = SteppedLog(directory, segment_size=SEGMENT)
        except CorruptWal as error:
            assert str(error).startswith(f"{segment}: corrupt record at offset ")
            offsets.add(int(str(error).split("offset ")[1].split(":")[0]))
            assert Path(segment).read_bytes() == broken, "a corrupt WAL must not be modified"
        else:
            assert data[position] == 0 and len(contents.contents.entries) == 5  # a padding byte
            contents.close()
    assert len(offsets) >= 5


def test_zeroed_wal_sector_is_reported_as_corruption_if_committed_entries_follow_it(tmp_path: Path) -> None:
    """Each sector after the first entry is tried. Only a loss in the last two writes may look like a power loss."""
    log = SteppedLog(tmp_path / "wal", segment_size=SEGMENT)
    starts = []
    for index in range(1, 13):
        starts.append(log.read().tail_offset)
        log.save(value(index), state=HardState(2, 7, index - 1))
        log.settle()
    log.close()
    data = Path(log.contents.segments[0].path).read_bytes()
    refused = 0
    for sector in range(starts[0] // 512 + 1, len(data.rstrip(b"\0")) // 512 + 1):
        at = sector * 512
        directory = variants(tmp_path, data[:at] + bytes(512) + data[at + 512 :])
        try:
            entries = recover(str(directory), 0, FileOps()).entries
        except CorruptWal as error:
            assert "corrupt record at offset" in str(error) and not list(directory.glob("*.broken"))
            refused += 1
        else:
            assert len(entries) >= 10, (sector, len(entries))
    assert refused >= (starts[10] - starts[0]) // 512 - 1


def test_corruption_in_an_older_segment_is_not_treated_as_a_torn_write(tmp_path: Path) -> None:
    log = SteppedLog(tmp_path / "wal", segment_size=SEGMENT)
    for index in range(1, 60):
        log.save(value(index), state=HardState(2, 7, index - 1))
        log.settle()
    log.close()
    path = Path(list_segments(log.directory)[0].path)
    data = path.read_bytes()
    for broken in (data[:-700], data[:5000] + bytes(1024) + data[6024:], data[: len(data) - 4]):
        path.write_bytes(broken)
        with pytest.raises(CorruptWal, match="corrupt record at offset"):
            log.read()
    path.write_bytes(data)
    assert len(log.read().entries) == 59


class FaultyFiles(FileOps):
    """A disk that fails at operation number ``fatal``, after writing only ``part`` of the data."""

    def __init__(self, fatal: int, part: float, error: int = errno.ENOSPC) -> None:
        super().__init__()
        self.countdown = fatal
        self.part = part
        self.error = error
        self.broken = False

    def _step(self) -> None:
        self.countdown -= 1
        if self.countdown == 0:
            self.broken = True
            raise OSError(self.error, os.strerror(self.error))

    def write(self, fd: int, data: bytes, offset: int) -> None:
        try:
            self._step()
        except OSError:
            os.pwrite(fd, data[: int(len(data) * self.part)], offset)
            raise
        FileOps().write(fd, data, offset)  # Without RWF_DSYNC, its own sync would count as another operation.

    def sync(self, fd: int) -> None:
        self._step()
        super().sync(fd)

    def allocate(self, fd: int, size: int) -> None:
        self._step()
        super().allocate(fd, size)

    def rename(self, source: str, target: str) -> None:
        self._step()
        super().rename(source, target)

    def sync_directory(self, path: str) -> None:
        self._step()
        super().sync_directory(path)


def drive(log: SteppedLog) -> int:
    """Save 40 entries one at a time, and return how many were acknowledged.

    The acknowledged entries must be a prefix.
    """
    for index in range(1, 41):
        log.save(value(index), state=HardState(2, 7, index - 1))
        log.settle()
    outcomes = [error is None for error in log.heard]
    assert outcomes == sorted(outcomes, reverse=True), "an entry was acknowledged after a failure"
    assert all(error is None or type(error) is DiskFailure for error in log.heard)
    return sum(outcomes)


@pytest.mark.parametrize("part", [0.0, 0.3, 1.0])
def test_wal_contains_exactly_the_acknowledged_entries_after_any_disk_operation_fails(
    tmp_path: Path, part: float
) -> None:
    fatal = OPENED + 1
    while True:
        files, path = FaultyFiles(fatal, part), tmp_path / f"{fatal}"
        log = SteppedLog(path, files, segment_size=SEGMENT)
        acknowledged = drive(log)
        log.wal.close()
        again = SteppedLog(path, segment_size=SEGMENT)
        entries = again.contents.entries
        assert entries == [value(index) for index in range(1, len(entries) + 1)]
        assert len(entries) == acknowledged, (fatal, part)
        again.save(value(len(entries) + 1))
        again.close()
        assert len(again.read().entries) == len(entries) + 1
        shutil.rmtree(path)
        if not files.broken:
            break
        fatal += 1
    assert acknowledged == 40 and fatal > 50


def test_rereading_the_wal_after_a_failed_sync_does_not_return_the_unsynced_entries(tmp_path: Path) -> None:
    """The kernel keeps these pages but never writes them. A power loss would then lose later acknowledged entries."""
    log = SteppedLog(tmp_path / "wal", FaultyFiles(OPENED + 2, 1.0, errno.EIO), segment_size=SEGMENT)
    log.save(value(1))
    log.settle()
    log.save(value(2), value(3))
    log.close()
    assert [type(error) for error in log.heard] == [type(None), DiskFailure]
    assert log.read().entries == [value(1)]


def test_full_disk_error_reports_no_space_left(tmp_path: Path) -> None:
    log = SteppedLog(tmp_path / "wal", FaultyFiles(OPENED + 1, 0.5), segment_size=SEGMENT)
    drive(log)
    [first, *_] = [error for error in log.heard if error is not None]
    assert str(first) == "cannot write the WAL: [Errno 28] No space left on device"
    assert log.wal.failure is first


def test_failed_segment_preallocation_frees_its_space(tmp_path: Path) -> None:
    """ext4 keeps a partial allocation, which would leave no space for the database."""
    files = FaultyFiles(1000, 1.0)
    log = SteppedLog(tmp_path / "wal", files, segment_size=SEGMENT)
    log.save(*(value(index) for index in range(1, 21)))
    files.countdown = 2  # the write succeeds, but preallocating the next segment fails
    log.settle()
    assert files.broken and log.heard == [None]
    assert os.listdir(log.directory) == [Path(log.contents.segments[0].path).name]
    log.close()


def test_failed_wal_creation_leaves_either_no_wal_or_an_empty_wal(tmp_path: Path) -> None:
    failures = 0
    for fatal in range(1, 6):
        try:
            SteppedLog(tmp_path / "wal", FaultyFiles(fatal, 0.5), segment_size=SEGMENT).close()
        except OSError:
            failures += 1
            if not (tmp_path / "wal").exists():
                continue
        assert SteppedLog(tmp_path / "wal", segment_size=SEGMENT).contents.needs_bootstrap
        shutil.rmtree(tmp_path / "wal")
    assert failures >= 4


def test_wal_is_never_synced_with_the_unsafe_no_fsync_flag(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    def refuse(*_: object) -> None:
        raise AssertionError("synced")

    for name in ("fsync", "fdatasync", "pwritev"):
        monkeypatch.setattr(os, name, refuse)
    log = SteppedLog(tmp_path / "wal", FileOps(durable=False), segment_size=SEGMENT)
    assert drive(log) == 40
    log.close()
    assert len(log.read().entries) == 40


def test_wal_is_fully_written_and_synced_if_rwf_dsync_is_unavailable(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """The simulated kernel has no RWF_DSYNC and makes short writes."""
    calls: list[str] = []
    fdatasync, pwrite = os.fdatasync, os.pwrite
    monkeypatch.delattr(os, "RWF_DSYNC", raising=False)
    monkeypatch.setattr(os, "fdatasync", lambda fd: calls.append("sync") or fdatasync(fd))  # type: ignore[func-returns-value]
    monkeypatch.setattr(os, "pwrite", lambda fd, data, at: pwrite(fd, data[:500], at))
    log = SteppedLog(tmp_path / "wal", segment_size=SEGMENT)
    assert drive(log) == 40 and len(calls) >= 40
    log.close()
    assert len(log.read().entries) == 40


@pytest.mark.parametrize("flags_known", [True, False])
def test_disk_errors_include_the_file_name(flags_known: bool, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    """System calls on a descriptor fail without a file name, and a member can have files on two disks."""

    def full(*_: object) -> int:
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    if not flags_known:
        monkeypatch.delattr(os, "RWF_DSYNC", raising=False)
    for name in ("pwritev", "pwrite", "posix_fallocate", "ftruncate", "fdatasync"):
        monkeypatch.setattr(os, name, full)
    path, files = tmp_path / "a file", FileOps()
    with open(path, "wb") as file:
        works: tuple[Callable[[], None], ...] = (
            lambda: files.write(file.fileno(), b"x", 0),
            lambda: files.allocate(file.fileno(), 1),
            lambda: files.truncate(file.fileno(), 0),
            lambda: files.sync(file.fileno()),
        )
        for work in works:
            with pytest.raises(OSError, match=r"No space left on device: '.*/a file'"):
                work()
