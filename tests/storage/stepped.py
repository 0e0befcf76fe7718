"""A WAL that tests run step by step, without threads."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

from pyetcd.consensus.raft import Entry, HardState, Ready
from pyetcd.storage.file_ops import FileOps
from pyetcd.storage.recovery import recover
from pyetcd.storage.wal import WriteAheadLog, create_wal
from pyetcd.storage.wal_reader import WalContents
from pyetcd.storage.worker_thread import SteppedWorker

METADATA = bytes.fromhex("08cdd2918bd2b881cf8e0110b298eaf1948386fccd01")


class SteppedLog:
    """A WriteAheadLog with a stepped worker and event loop. ``heard`` has the results of save() in order."""

    def __init__(
        self,
        directory: Path,
        files: FileOps | None = None,
        *,
        segment_size: int = 64 << 10,
        now: Callable[[], float] = lambda: 0.0,
        applied: int = 0,
    ) -> None:
        self.directory = str(directory)
        self.files = files or FileOps()
        self.segment_size = segment_size
        self.worker = SteppedWorker()
        self.soon: list[tuple[Callable[..., object], object]] = []
        self.heard: list[BaseException | None] = []
        if not directory.exists():
            create_wal(self.directory, METADATA, self.files, segment_size)
        self.contents = self.read(applied)
        self.wal = WriteAheadLog.open(
            self.contents,
            self.worker,
            lambda action, *args: self.soon.append((action, args)),
            files=self.files,
            segment_size=segment_size,
            max_files=2,
            now=now,
        )
        self.number = 0

    def read(self, applied: int = 0) -> WalContents:
        return recover(self.directory, applied, self.files)

    def save(self, *entries: Entry, state: HardState | None = None, must_sync: bool = True) -> None:
        self.number += 1
        if self.wal.save(Ready(self.number, state, list(entries), [], must_sync), self.heard.append):
            self.heard.append(None)

    def settle(self) -> None:
        while self.worker.step() or self.soon:
            soon, self.soon = self.soon, []
            for action, args in soon:
                action(*args)  # type: ignore[misc]

    def close(self) -> None:
        self.settle()
        self.wal.close()
