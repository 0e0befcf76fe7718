"""Clients that keep running during one switch. Each kind has its own keys, and therefore its own history."""

from __future__ import annotations

import itertools
import queue
import threading
import time
import traceback
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Any

import grpc

from pyetcd.pb import lock_pb2
from pyetcd.pb import rpc_pb2 as rpc
from tests.migrate.guarantees import history as h
from tests.migrate.guarantees.application import LONG_TTL, as_event, as_read, key_range
from tests.migrate.guarantees.router import Router
from tests.migrate.guarantees.session import Session, Stuck, eventually, is_refusal

LIVE_TTL = 30
MAX_SLOWDOWN = 8


class LiveClient(threading.Thread):
    """Repeats ``work`` on the side that the router chooses. ``rounds`` counts the successful repetitions."""

    min_pause = 0.1

    def __init__(self, router: Router, sessions: Mapping[str, Session], prefix: str) -> None:
        super().__init__(daemon=True)
        self.router, self.sessions, self.prefix = router, sessions, prefix
        self.history: list[h.Record] = []
        self.errors: list[str] = []  # the failed calls, except for streams
        self.rounds = 0
        self.stopped = threading.Event()
        self.busy_since = time.monotonic()
        self._crash = ""

    @property
    def pause(self) -> float:
        """The time between requests, which grows so that a slow command stays cheap."""
        return self.min_pause * min(1 + time.monotonic() - self.busy_since, MAX_SLOWDOWN)

    def work(self) -> None:
        raise NotImplementedError

    def run(self) -> None:
        while not self.stopped.wait(self.pause):
            try:
                self.work()
                self.rounds += 1
            except (grpc.RpcError, grpc.FutureCancelledError):
                self.stopped.wait(0.05)
            except Exception:
                self._crash = traceback.format_exc()
                return

    def await_condition(self, goal: str, condition: Callable[[], object]) -> None:
        try:
            eventually(goal, lambda: self._crash or condition(), 0.02)
        except Stuck as error:
            raise Stuck(f"{error}; the last failures of {self.prefix} were {self.errors[-2:]}") from None
        self.raise_if_crashed()

    def raise_if_crashed(self) -> None:
        if self._crash:
            raise Stuck(self._crash)

    def finish(self) -> None:
        self.stopped.set()
        self.join()

    def call(self, method: str, request: Any, answer: Any = None) -> Any:
        with self.router.call() as side:
            try:
                return self.sessions[side].call(method, request, answer)
            except grpc.RpcError as error:
                if "lease not found" not in error.details():  # The rule for leases judges this error.
                    self.errors.append(f"{method}: {error.details()}")
                raise

    def read(self) -> h.Read:
        read = as_read(self.call("KV/Range", rpc.RangeRequest(**key_range(self.prefix)), rpc.RangeResponse))
        self.history.append(read)
        return read

    def put(self, key: str, lease: int = 0, guards: Any = ()) -> int:
        """Write a new value, and return its revision, or 0 if a guard fails."""
        value = f"v{len(self.history)}"
        put = {"key": key.encode(), "value": value.encode(), "lease": lease}
        try:
            response = self.call(
                "KV/Txn", rpc.TxnRequest(compare=guards, success=[{"request_put": put}]), rpc.TxnResponse
            )
        except grpc.RpcError as error:
            if not is_refusal(error):
                self.history.append(h.Write({key: value}, None, lease))
            raise
        self.history.append(
            h.Write({key: value}, response.header.revision, lease) if response.succeeded else h.Conflict(key)
        )
        return response.header.revision * response.succeeded

    def grant(self, ttl: int) -> int:
        return self.call("Lease/LeaseGrant", rpc.LeaseGrantRequest(TTL=ttl), rpc.LeaseGrantResponse).ID

    def revoke(self, lease: int) -> bool:
        self.history.append(h.LeaseEnd(lease))
        try:
            self.call("Lease/LeaseRevoke", rpc.LeaseRevokeRequest(ID=lease))
        except grpc.RpcError as error:
            if "lease not found" not in error.details():
                raise
        return True


class Writer(LiveClient):
    """Reads its keys, and updates one of them if its mod revision, create revision and version are unchanged."""

    min_pause = 0.03
    _generation = 0
    _outdated: tuple[str, h.Item] | None = None

    def work(self) -> None:
        if self.history and getattr(self.history[-1], "revision", 0) is None:
            self._generation += 1  # The checks of a key are weaker after a write with an unknown outcome.
        key = f"{self.prefix}{self._generation}"
        item = self.read().items.get(key, h.Item(""))
        if self._outdated and self.rounds % 3 == 0:
            self._compare(*self._outdated)
        fields = {"MOD": "mod_revision", "CREATE": "create_revision", "VERSION": "version"}
        guards = [{"key": key.encode(), "target": target, name: getattr(item, name)} for target, name in fields.items()]
        if self.put(key, guards=guards) and item.value:
            self._outdated = key, item

    def _compare(self, key: str, item: h.Item) -> None:
        request = rpc.TxnRequest(compare=[{"key": key.encode(), "target": "MOD", "mod_revision": item.mod_revision}])
        succeeded = self.call("KV/Txn", request, rpc.TxnResponse).succeeded
        self.history.append(h.Comparison(key, item.value, item.mod_revision, succeeded))


class Watcher(LiveClient):
    """Keeps a watch open on a writer's keys, and resumes it after the last event."""

    min_pause = 0.01

    def __init__(self, writer: Writer) -> None:
        super().__init__(writer.router, writer.sessions, writer.prefix)
        self._writer, self._last_key = writer, f"{writer.prefix}last"
        self._next = eventually("a read", writer.read).revision + 1
        self._events: list[h.WatchEvent] | None = []

    def work(self) -> None:
        request = rpc.WatchRequest(create_request={**key_range(self.prefix), "start_revision": self._next})
        with self.router.stream(
            lambda side: self.sessions[side].open("Watch/Watch", [request], rpc.WatchResponse)
        ) as stream:
            for response in stream:
                self._events += map(as_event, response.events)
                self._next = self._events[-1].revision + 1 if self._events else self._next
                if response.compact_revision:
                    self._events = None
                if self._events is None or (self._events and self._events[-1].key == self._last_key):
                    self.stopped.set()
                if response.canceled or self.stopped.is_set():
                    return

    def finish(self) -> None:
        """Add the watch to the history of the writer, which must have finished."""
        eventually("a put", lambda: self._writer.put(self._last_key))
        self.await_condition("the open watch to deliver the last write", self.stopped.is_set)
        self._writer.history.append(h.Watch(0, self._events))


class LeaseHolder(LiveClient):
    """Renews a lease on one stream for as long as that stream lasts, and reads the lease's key."""

    lease = 0

    def work(self) -> None:
        if not self.lease:
            sent_at, lease = time.monotonic(), self.grant(LIVE_TTL)
            self.history.append(h.Renewal(lease, LIVE_TTL, sent_at, time.monotonic()))
            self.put(f"{self.prefix}key", lease)
            self.lease = lease
        requests: queue.SimpleQueue = queue.SimpleQueue()

        def start(side: str) -> Any:
            return self.sessions[side].open(
                "Lease/LeaseKeepAlive", iter(requests.get, None), rpc.LeaseKeepAliveResponse
            )

        try:
            with self.router.stream(start) as stream, suppress(StopIteration):
                while not self.stopped.wait(self.pause):
                    sent_at = time.monotonic()
                    requests.put(rpc.LeaseKeepAliveRequest(ID=self.lease))
                    self.history.append(h.Renewal(self.lease, max(next(stream).TTL, 0), sent_at, time.monotonic()))
                    self.read()
                    self.rounds += 1
        finally:
            requests.put(None)

    def finish(self) -> None:
        super().finish()
        eventually("a revocation", lambda: self.revoke(self.lease))


class Contender(LiveClient):
    """Takes a lock through etcd's lock service, holds it briefly, and releases it by revoking its lease."""

    lease = 0

    def work(self) -> None:
        self._release()
        self.lease = self.grant(LONG_TTL)
        if self._acquire():
            self.history.append(h.Acquisition(self.prefix, self.lease, type(self).__name__))
            self.stopped.wait(self.pause)

    def _acquire(self) -> bool:
        request = lock_pb2.LockRequest(name=self.prefix[:-1].encode(), lease=self.lease)
        with self.router.stream(lambda side: self.sessions[side].start("v3lockpb.Lock/Lock", request, None)) as call:
            while not self.stopped.is_set():
                with suppress(grpc.FutureTimeoutError):
                    return bool(call.result(self.pause))
        return False

    def _release(self) -> bool:
        if self.lease:
            self.revoke(self.lease)
        self.lease = 0
        return True

    def finish(self) -> None:
        super().finish()
        eventually("the release of a lock", self._release)


class RecipeContender(Contender):
    """Takes the lock as etcd's Go client does. It remembers its create revision while it waits, even in an outage."""

    def _acquire(self) -> bool:
        put = rpc.PutRequest(key=f"{self.prefix}{self.lease:x}".encode(), lease=self.lease)
        created = self.call("KV/Put", put, rpc.PutResponse).header.revision
        predecessors = rpc.RangeRequest(**key_range(self.prefix), max_create_revision=created - 1)
        while not self.stopped.wait(self.pause):
            with suppress(grpc.RpcError):
                if not self.call("KV/Range", predecessors, rpc.RangeResponse).kvs:
                    return bool(self.call("KV/Range", rpc.RangeRequest(key=put.key), rpc.RangeResponse).kvs)
        return False


class LiveClients:
    """One client of each kind."""

    def __init__(self, router: Router, sessions: Mapping[str, Session], prefix: str) -> None:
        writer = Writer(router, sessions, f"{prefix}writer/")
        self._watcher = Watcher(writer)
        self._workers = [writer, LeaseHolder(router, sessions, f"{prefix}leased/")]
        self._contenders = [kind(router, sessions, f"{prefix}locks/") for kind in (Contender, RecipeContender)]
        self._contenders[1].history = self._contenders[0].history
        self._all = [*self._workers, *self._contenders, self._watcher]
        for client in self._all:
            client.start()

    def await_progress(self) -> None:
        for client in self._all:
            client.busy_since = time.monotonic()
        for client, before in [(each, each.rounds) for each in self._workers + self._contenders if each.is_alive()]:
            client.await_condition(f"progress of {client.prefix}", lambda c=client, n=before: c.rounds > n)

    def take_errors(self) -> list[str]:
        """Return the calls that have failed since the last time."""
        errors = list(itertools.chain.from_iterable(client.errors for client in self._all))
        for client in self._all:
            client.errors.clear()
        return errors

    def stop_contenders(self) -> None:
        for client in self._contenders:
            client.finish()

    def abort(self) -> None:
        for client in self._all:
            client.stopped.set()

    def finish(self) -> list[h.ClientHistory]:
        self.await_progress()
        for client in self._all:
            client.finish()
            client.raise_if_crashed()
        return [h.ClientHistory(client.prefix, client.history) for client in (*self._workers, self._contenders[0])]
