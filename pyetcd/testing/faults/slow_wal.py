"""A WAL wrapper that simulates a slow disk."""

from __future__ import annotations

from functools import partial
from typing import Any

from pyetcd.base.event_loop_interface import EventLoop
from pyetcd.consensus.raft.ready import Ready
from pyetcd.storage.worker_thread import DoneCallback


class SlowWal:
    """Wraps ``wal`` and delays the completion of each write by ``seconds``."""

    def __init__(self, wal: Any, loop: EventLoop) -> None:
        self.seconds = 0.0
        self._wal = wal
        self._later = loop.later

    def save(self, ready: Ready, done: DoneCallback) -> bool:
        if not self.seconds:
            return bool(self._wal.save(ready, done))
        if self._wal.save(ready, partial(self._saved, done)):
            self._saved(done, None)
        return False

    def _saved(self, done: DoneCallback, error: BaseException | None) -> None:
        self._later(self.seconds, partial(done, error))

    def __getattr__(self, name: str) -> Any:
        return getattr(self._wal, name)
