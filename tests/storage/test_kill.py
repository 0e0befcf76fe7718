"""A writer is repeatedly killed with SIGKILL at seeded random times, always on the same directory."""

from __future__ import annotations

import signal
import subprocess
import sys
import threading
from pathlib import Path
from random import Random

import pytest

from pyetcd.state.mvcc.backend import Bucket
from pyetcd.storage.file_ops import FileOps
from pyetcd.storage.recovery import recover
from pyetcd.storage.rocksdb_backend import RocksBackend

pytestmark = pytest.mark.all

WRITER = Path(__file__).with_name("kill_writer.py")


def run_and_kill(directory: Path, seed: int) -> list[int]:
    """Kill the writer after it has acknowledged an entry, and return its last acknowledgment."""
    random = Random(seed)
    command = [sys.executable, str(WRITER), str(directory), str(seed)]
    process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
    assert process.stdout is not None and process.stderr is not None
    lines = [process.stdout.readline() for _ in range(random.choice((0, 1, 20, 200)))]
    timer = threading.Timer(random.random() ** 2 * 0.4, process.kill)
    timer.start()
    rest = process.stdout.read().splitlines(keepends=True)
    timer.join()
    assert process.wait() == -signal.SIGKILL, process.stderr.read()
    process.stderr.close()
    return [int(line) for line in lines + rest if line.endswith("\n")]


def number(backend: RocksBackend, name: bytes) -> int:
    return int.from_bytes(backend.get(Bucket.META, name) or b"", "big")


def check(directory: Path, acknowledged: int) -> int:
    """Check that the database and the WAL together have every entry exactly once, at least up to ``acknowledged``."""
    backend = RocksBackend(str(directory / "member" / "snap" / "rocks"))
    applied, count = number(backend, b"consistent_index"), number(backend, b"count")
    assert number(backend, b"sum") == count * (count + 1) // 2
    keys = [int.from_bytes(key, "big") for key, _ in backend.scan(Bucket.KEY, b"", None)]
    assert keys == list(range(1, count + 1))
    backend.abandon()
    contents = recover(str(directory / "member" / "wal"), applied, FileOps())
    logged = [int(entry.data.split(b".")[0]) for entry in contents.entries if entry.data and not entry.type]
    assert logged == list(range(count + 1, count + 1 + len(logged)))
    assert count + len(logged) >= acknowledged
    return count + len(logged)


@pytest.mark.parametrize(("rounds", "writes"), [(12, 400), pytest.param(30, 1000, marks=pytest.mark.release)])
def test_sigkill_loses_no_acknowledged_write_and_leaves_no_partial_write(
    rounds: int, writes: int, tmp_path: Path
) -> None:
    total = 0
    for seed in range(rounds):
        acknowledged = run_and_kill(tmp_path, seed)
        assert acknowledged == sorted(set(acknowledged)), "entries must be acknowledged once and in order"
        if (tmp_path / "member" / "wal").exists():
            total = check(tmp_path, max(acknowledged, default=total))
    assert total > writes
