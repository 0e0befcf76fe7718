"""The deadline of a write pause, and the other reasons to abandon a switch."""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from contextvars import ContextVar

from pyetcd.remote_cluster.client import RETRY_SECONDS, ClusterClient

from ..errors import MigrateError
from ..state.operation_mutex import OperationLock

POLL_SECONDS = 0.005
caller_has_canceled: ContextVar[Callable[[], bool]] = ContextVar("caller_has_canceled", default=lambda: False)
"""Returns whether the command for which this thread works was interrupted."""


def raise_if_canceled(lock: OperationLock) -> None:
    lock.raise_if_shutting_down()
    if caller_has_canceled.get()():
        raise MigrateError("the command was interrupted")


class Pause:
    """One deadline for all steps from the hold to the commit. Before ``begin``, only a cancellation ends a wait."""

    def __init__(
        self, limit: float, lock: OperationLock, clients: Sequence[ClusterClient], stall_reason: Callable[[], str]
    ) -> None:
        self.limit = limit
        self._lock = lock
        self._clients = clients
        self._stall_reason = stall_reason
        self._began: float | None = None

    def begin(self) -> None:
        self.check()
        self._began = time.monotonic()
        self._set_timeout(self.limit / 4)  # One lost response must not use up the entire pause.

    def restore_timeouts(self) -> None:
        self._set_timeout(RETRY_SECONDS)

    @property
    def has_begun(self) -> bool:
        return self._began is not None

    @property
    def seconds(self) -> float:
        return 0.0 if self._began is None else time.monotonic() - self._began

    @property
    def milliseconds(self) -> int:
        return round(self.seconds * 1000)

    @property
    def remaining(self) -> float:
        return self.limit - self.seconds

    def is_canceled(self) -> bool:
        return self._lock.shutdown.is_set() or caller_has_canceled.get()()

    def check(self) -> None:
        """Raise MigrateError if the switch must be undone."""
        raise_if_canceled(self._lock)
        if self.remaining < 0:
            exceeded = f"the write pause exceeded --max-pause ({self.limit:g} s)"
            if reason := self._stall_reason():
                raise MigrateError(f"{exceeded}, because replication is stalled: {reason}. Fix that problem, and retry")
            raise MigrateError(f"{exceeded}; retry under less load, or raise --max-pause")

    def wait_while(self, condition: Callable[[], object], seconds: float = float("inf")) -> None:
        end = time.monotonic() + seconds
        while condition() and time.monotonic() < end:
            self.check()
            time.sleep(POLL_SECONDS)

    def sleep(self, seconds: float) -> None:
        self.wait_while(lambda: True, seconds)

    def _set_timeout(self, seconds: float) -> None:
        for client in self._clients:
            client.retry_timeout = seconds
            self._lock.shorten_timeout(client)
