"""The gRPC transport of the synchronous client, which blocks the calling thread until a response arrives."""

from __future__ import annotations

import atexit
import os
import sys
import threading
import time
import weakref
from collections.abc import Callable, Coroutine, Hashable
from concurrent.futures import Future
from contextlib import suppress
from functools import partial
from queue import Empty, SimpleQueue
from random import random
from typing import Any, Protocol, TypeVar

import grpc

from pyetcd.client.channels import Places, client_closed_error, metadata, to_call_failed
from pyetcd.client.core.transport import MAX_TIMEOUT, UNAVAILABLE, CallFailed, Target, timeout_or_none
from pyetcd.client.core.watch_multiplexer import Subscription, WatchMultiplexer
from pyetcd.grpc_client.reloading_channels import ReloadingChannel

from .background_threads import Cancelled, SyncTask, is_background_thread, pause

A = TypeVar("A")
JOIN_SECONDS = 1.0  # how long ``close`` waits for each busy task


class _ResponseStream(Protocol):
    """The interface of a grpcio response stream."""

    def __next__(self) -> bytes: ...
    def cancel(self) -> bool: ...


class SyncQueue:
    """A queue of messages between threads."""

    def __init__(self) -> None:
        self._queue: SimpleQueue[bytes | None] = SimpleQueue()

    def put(self, message: bytes | None) -> None:
        self._queue.put(message)

    async def get(self, seconds: float) -> bytes | None:
        try:
            return self._queue.get(timeout=timeout_or_none(seconds))
        except Empty:
            raise TimeoutError from None


class SyncStream:
    """A bidirectional stream. Any thread may call ``send`` and ``cancel``."""

    def __init__(self, method: Callable[..., _ResponseStream], target: Target, places: Places) -> None:
        self._target, self._places = target, places
        self._requests: SimpleQueue[bytes | None] = SimpleQueue()
        self._responses = method(
            iter(self._requests.get, None), timeout=timeout_or_none(target.timeout), metadata=metadata(target)
        )

    def send(self, request: bytes) -> None:
        self._requests.put(request)

    async def read(self) -> bytes:
        try:
            return next(self._responses)
        except StopIteration:
            raise CallFailed(UNAVAILABLE, f"{self._target.endpoint} closed the stream") from None
        except grpc.RpcError as error:
            raise to_call_failed(error, self._target, self._places) from None
        except ValueError:  # grpcio raises this for a closed channel
            raise client_closed_error() from None

    def cancel(self) -> None:
        self._responses.cancel()
        self._requests.put(None)  # ends grpcio's sending thread


async def _run_scheduled(calls: SimpleQueue[Callable[[], object] | None]) -> None:
    while call := calls.get():
        call()
        del call  # the reference would keep a dropped client alive


_transports: weakref.WeakKeyDictionary[SyncTransport, int] = weakref.WeakKeyDictionary()


@atexit.register
def _prepare_transports_for_exit() -> None:
    for transport, process in _transports.copy().items():
        if process == os.getpid():  # A forked child must not touch its parent's clients.
            transport.prepare_for_exit()


def _require_threads() -> None:
    if sys.is_finalizing():
        raise client_closed_error()


class SyncTransport:
    """A thread-safe transport with one connection per endpoint. Each connection is opened on first use.

    A ``__del__`` method can use the transport while the interpreter is finalizing. All other threads have then stopped,
    possibly with a lock held, and no thread can start. Only unary calls still work, on separate channels.
    """

    def __init__(self, endpoint_set: Places) -> None:
        self._endpoint_set = endpoint_set
        self._channels: dict[str, ReloadingChannel] = {}
        self._tasks: list[SyncTask] = []
        self._tasks_after_pruning = 0
        self._shared: dict[Hashable, Future[Any]] = {}
        self._closed = False
        self._lock = threading.RLock()  # guards the channels, the tasks and the shared work
        self._watches = WatchMultiplexer(self, threading.RLock())
        self._scheduled: SimpleQueue[Callable[[], object] | None] = SimpleQueue()
        self._scheduler: SyncTask | None = None
        self._exit_channels: dict[str, grpc.Channel] = {}
        _transports[self] = os.getpid()

    def prepare_for_exit(self) -> None:
        """Create channels that no other thread uses, which grpcio cannot do later. They connect only if needed."""
        if self._channels and not self._closed:
            with suppress(OSError, ValueError):  # the TLS files have never been usable
                for endpoint in self._endpoint_set.targets:
                    self._exit_channels[endpoint] = self._endpoint_set.connect(endpoint).current()

    def _channel(self, endpoint: str) -> grpc.Channel:
        if sys.is_finalizing() and not self._closed and endpoint in self._exit_channels:
            return self._exit_channels[endpoint]
        _require_threads()
        with self._lock:
            if self._closed:
                raise client_closed_error()
            if endpoint not in self._channels:
                self._channels[endpoint] = self._endpoint_set.connect(endpoint)
            channel = self._channels[endpoint]
        return channel.current()

    async def call(self, target: Target, path: str, request: bytes) -> bytes:
        channel = self._channel(target.endpoint)  # While it is referenced, ``close`` also finds a replaced channel.
        try:
            method: Callable[..., bytes] = channel.unary_unary(path)
            return method(request, timeout=timeout_or_none(target.timeout), metadata=metadata(target))
        except grpc.RpcError as error:
            if self._closed:
                raise client_closed_error() from None
            raise to_call_failed(error, target, self._endpoint_set) from None
        except ValueError:  # grpcio raises this for a closed channel
            raise client_closed_error() from None

    async def open(self, target: Target, path: str, request: bytes) -> Subscription:
        _require_threads()
        return self._watches.subscribe(target, path, request)

    def open_duplex(self, target: Target, path: str) -> SyncStream:
        _require_threads()
        channel = self._channel(target.endpoint)
        try:
            return SyncStream(channel.stream_stream(path), target, self._endpoint_set)
        except ValueError:  # grpcio raises this for a closed channel
            raise client_closed_error() from None

    def new_queue(self) -> SyncQueue:
        return SyncQueue()

    def scheduler(self) -> Callable[[Callable[[], object]], object]:
        with self._lock:
            if self._scheduler is None:
                self._scheduler = self.start(_run_scheduled(self._scheduled))
                weakref.finalize(self, self._scheduled.put, None)
        return self._scheduled.put

    async def pause(self, seconds: float) -> None:
        pause(min(seconds, MAX_TIMEOUT))

    def start(self, work: Coroutine[object, object, None]) -> SyncTask:
        if sys.is_finalizing():
            return SyncTask(work)
        with self._lock:
            task = SyncTask(work)
            if len(self._tasks) > 2 * self._tasks_after_pruning:  # Pruning at every start would take quadratic time.
                self._tasks = [each for each in self._tasks if each.is_alive()]
                self._tasks_after_pruning = len(self._tasks)
            self._tasks.append(task)
            if self._closed:
                task.cancel()
        return task

    async def run_shared(self, key: Hashable, work: Callable[[], Coroutine[object, object, A]], seconds: float) -> A:
        _require_threads()
        with self._lock:
            if self._closed:
                raise client_closed_error()
            if key not in self._shared:
                result: Future[A] = Future()
                self.start(self._finish(key, work(), result))
                self._shared[key] = result
            in_flight: Future[A] = self._shared[key]
        return in_flight.result(timeout_or_none(seconds))

    async def _finish(self, key: Hashable, work: Coroutine[object, object, A], result: Future[A]) -> None:
        done: Callable[[], None]
        try:
            done = partial(result.set_result, await work)
        except Cancelled:  # cancelled by ``close``
            done = partial(result.set_exception, client_closed_error())
        except BaseException as error:
            done = partial(result.set_exception, error)
        with self._lock:
            del self._shared[key]
        done()

    def now(self) -> float:
        return time.monotonic()

    def random(self) -> float:
        return random()

    def close(self) -> None:
        """Cancel all background tasks and close all channels."""
        if sys.is_finalizing():  # grpcio would wait forever for the stopped threads that read its streams.
            self._closed = True
            return
        with self._lock:
            if self._closed and is_background_thread():  # Callbacks that close the client must not wait for each other.
                return
            self._closed = True
            tasks, channels = list(self._tasks), list(self._channels.values())
        for task in tasks:
            task.cancel()
        self._scheduled.put(None)
        self._watches.close()
        for channel in channels:
            channel.close()
        joined: set[SyncTask] = set()
        while tasks:  # A task can start another task before it notices the cancellation.
            for task in tasks:
                task.join(JOIN_SECONDS)
            joined.update(tasks)
            with self._lock:
                tasks = [task for task in self._tasks if task not in joined]
