"""Removes compacted revisions in the background, in batches with a pause between batches.

See docs/protocol/kv.md#background-pass.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Final, Protocol

from pyetcd.errors import DiskFailure, EtcdError, ReadFailure, Stopped
from pyetcd.member.applier import STALL_POLL_SECONDS
from pyetcd.member.constructor_arguments import Loop
from pyetcd.state.mvcc.backend import Backend
from pyetcd.state.mvcc.compaction import BATCH_LIMIT

EAGER_STEPS: Final = 3  # steps that run immediately; each takes at most 1 to 2 ms


class CompactionJob(Protocol):
    """The interface of a background job that removes obsolete revisions for one compaction.

    mvcc.Compaction implements this interface.
    """

    @property
    def in_backend(self) -> bool: ...

    def step(self, batch_limit: int) -> bool: ...


class Compactor:
    """Removes the old revisions of queued compactions in the background, one compaction at a time.

    The compactor works in batches of ``batch_limit`` backend entries, and waits ``pause`` seconds after each batch.
    """

    def __init__(self, backend: Backend, loop: Loop, pause: float, batch_limit: int = BATCH_LIMIT) -> None:
        self.backend = backend
        self.loop = loop
        self.pause = pause
        self.batch_limit = batch_limit
        self._queue: deque[CompactionJob] = deque()
        self._waiting: deque[tuple[int, Callable[[], object]]] = deque()
        self._added = 0
        self._finished = 0
        self._stopped = False
        self._failed: CompactionJob | None = None
        self.failure: EtcdError | None = None  # the error that stopped the removal of old revisions
        self.on_error: Callable[[Exception], object] = lambda error: loop.failed(error, None)
        """Receives a failed commit or an unexpected exception, after which the member must not continue to write."""

    def add(self, compaction: CompactionJob) -> None:
        """Queue a compaction, which then deletes old revisions from the backend in short steps.

        A small compaction finishes before this method returns, unless other compactions are queued. As with etcd, the
        old revisions are then already gone from the backend when the next request is served.
        """
        for _ in range(0 if self._queue else EAGER_STEPS):
            if self._run_batch(compaction):
                return
        self._enqueue(compaction)

    def _enqueue(self, compaction: CompactionJob) -> None:
        self._queue.append(compaction)
        self._added += 1
        if len(self._queue) == 1:
            self.loop.soon(self._step)

    def when_idle(self, action: Callable[[], object]) -> None:
        """Run ``action`` when all compactions queued so far have removed their revisions from the backend.

        A compaction that an I/O error has stopped is resumed first.
        """
        if self._failed is not None and isinstance(self.failure, ReadFailure) and not self._queue:
            self._enqueue(self._failed)
        if self._finished == self._added:
            action()
        else:
            self._waiting.append((self._added, action))

    def discard_all(self) -> None:
        """Discard all queued compactions, because the store that they belong to has been replaced."""
        self._queue.clear()
        self.failure = self._failed = None
        self._finished = self._added
        self._notify_waiters()

    def stop(self) -> None:
        """Stop compacting. The next startup resumes the remaining work."""
        self._stopped = True

    def _step(self) -> None:
        if self._stopped or not self._queue:
            return
        if self.backend.is_stalled():
            self.loop.later(max(self.pause, STALL_POLL_SECONDS), self._step)
            return
        try:
            self._step_oldest()
        except Exception as error:
            self.discard_all()
            self.failure = error if isinstance(error, DiskFailure) else Stopped()
            self.on_error(error)

    def _step_oldest(self) -> None:
        compaction = self._queue[0]
        was_in_backend = compaction.in_backend
        if self._run_batch(compaction):
            self._queue.popleft()
            self._finished += 1
            was_in_backend = False
        self.backend.commit()
        self._notify_waiters()
        if self._queue:
            self._schedule_step(pause=was_in_backend)

    def _run_batch(self, compaction: CompactionJob) -> bool:
        """Run the next batch of a compaction. Return True if the compaction is now complete or has failed.

        A batch can fail because a revision cannot be read, for example. This method then stores the error in
        ``self.failure``, and the remaining work is postponed until the next compaction or startup.
        """
        try:
            is_done = compaction.step(self.batch_limit)
        except EtcdError as error:
            self.failure, self._failed = error, compaction
            return True
        if is_done:  # A compaction first completes the earlier ones, including any that failed.
            self.failure = self._failed = None
        return is_done

    def _schedule_step(self, pause: bool) -> None:
        """Schedule the next step of the current compaction, either after a pause or in the next event loop iteration.

        The caller asks for a pause after a step that deleted from the backend. A step that only updated the in-memory
        index needs no pause.
        """
        if pause:
            self.loop.later(self.pause, self._step)
        else:
            self.loop.soon(self._step)

    def _notify_waiters(self) -> None:
        while self._waiting and self._waiting[0][0] <= self._finished:
            self.loop.soon(self._waiting.popleft()[1])
