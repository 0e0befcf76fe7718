"""Hashes and compares passwords on one worker thread, so that the event loop keeps serving other requests.

The event loop can run in parallel, because bcrypt releases the GIL. Even a flood of authentication requests uses at
most one core. The excess requests wait in the worker's queue.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Final, TypeVar

from pyetcd.base.event_loop_interface import abort_on_error
from pyetcd.errors import EtcdError, Stopped, TooManyRequests
from pyetcd.state.auth.passwords import SALT_BYTES, allowed_cost, hash_password, verify_password

if TYPE_CHECKING:
    from pyetcd.base.event_loop_interface import WaitingCall
    from pyetcd.state.auth.tokens import RandomBytes
    from pyetcd.storage.worker_thread import Worker

MAX_QUEUED_JOBS: Final = 4096
"""The maximum number of queued jobs, which bounds memory use. Further jobs are rejected.

A full queue takes minutes to process.
"""
MAX_QUEUED_BYTES: Final = 16 << 20
"""The maximum total length of the passwords in the queue."""

T = TypeVar("T")


class PasswordWorker:
    """Hashes and compares passwords on a worker thread.

    ``cost`` is the value of --bcrypt-cost, and the function ``random`` generates the salts.

    If a client's request ends while its job is still queued, the worker drops the job and does not call the job's
    callback.
    """

    def __init__(self, worker: Worker, cost: int, random: RandomBytes) -> None:
        self._worker = worker
        self._cost = allowed_cost(cost)
        self._random = random
        self._waiting = self._size = 0
        self._stopped = False

    def hash(
        self, password: str, call: WaitingCall, done: Callable[[bytes | EtcdError], object], request_size: int = 0
    ) -> None:
        """Hash a password on the worker thread.

        The callback ``done`` receives the hash, or an error such as PasswordTooLong. ``call`` is the RPC that needs the
        hash. ``request_size`` is the size in bytes of the request that ``done`` holds while the job waits.
        """
        salt = self._random(SALT_BYTES)
        size = max(len(password), request_size)
        self._submit(lambda: hash_password(password.encode(), self._cost, salt), size, call, done)

    def compare(
        self, password: str, stored: bytes, call: WaitingCall, done: Callable[[bool | EtcdError], object]
    ) -> None:
        """Check a password against the hash ``stored`` on the worker thread.

        The callback ``done`` receives True if the password matches, False if it does not, or an error. ``call`` is the
        RPC that needs the result.
        """
        self._submit(lambda: verify_password(password.encode(), stored), len(password), call, done)

    def close(self) -> None:
        """Stop the thread. This blocks until the current job has finished, and drops the queued jobs."""
        self._stopped = True
        self._worker.close()

    def _submit(
        self, work: Callable[[], T], size: int, call: WaitingCall, done: Callable[[T | EtcdError], object]
    ) -> None:
        if self._stopped or self._waiting >= MAX_QUEUED_JOBS or self._size > MAX_QUEUED_BYTES:
            done(Stopped() if self._stopped else TooManyRequests())
            return
        self._waiting += 1
        self._size += size
        results: list[T] = []

        def job() -> None:
            if call.open and not self._stopped:
                results.append(work())

        self._worker.submit(job, abort_on_error(call, partial(self._finish, size, results, done)))

    def _finish(
        self, size: int, results: list[T], done: Callable[[T | EtcdError], object], error: BaseException | None
    ) -> None:
        self._waiting -= 1
        self._size -= size
        if isinstance(error, EtcdError):
            done(error)
        elif error is not None:
            raise error
        elif results:
            done(results[0])
        elif self._stopped:
            done(Stopped())
