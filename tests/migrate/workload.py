"""Test clients: writers that record their acknowledged writes, and a watcher that resumes after errors."""

from __future__ import annotations

import random
import threading
import time
from collections.abc import Iterator
from typing import Any

import grpc

from pyetcd.launch.polling import poll
from pyetcd.pb import rpc_pb2 as rpc
from tests.clusters.raw_requests import KeyValueClient

KV = "/etcdserverpb.KV/"
LEASE = "/etcdserverpb.Lease/"
UNSURE = {grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED, grpc.StatusCode.CANCELLED}
"""The status codes after which a write may still have been applied."""
GIVEN_UP_SECONDS = 15.0
PATIENCE = 60.0
"""The timeout of one request, in seconds. It is long because these tests do not measure latency."""
Event = tuple[int, int, bytes, bytes]  # (mod revision, type, key, value)


class Client(KeyValueClient):
    """A minimal client for one endpoint at a time. ``move`` switches the endpoint, and ``credentials`` enables TLS."""

    def __init__(self, endpoint: str, token: str = "", credentials: grpc.ChannelCredentials | None = None) -> None:
        options = [("grpc.initial_reconnect_backoff_ms", 100), ("grpc.min_reconnect_backoff_ms", 5000)]
        super().__init__(endpoint, credentials=credentials, options=options)
        self.metadata = [("token", token)] if token else []

    def txn(self, puts: dict[bytes, bytes], deletes: list[bytes]) -> int:
        ops = [rpc.RequestOp(request_put=rpc.PutRequest(key=k, value=v)) for k, v in puts.items()]
        ops += [rpc.RequestOp(request_delete_range=rpc.DeleteRangeRequest(key=k)) for k in deletes]
        return int(self.call(KV + "Txn", rpc.TxnRequest(success=ops), rpc.TxnResponse).header.revision)

    def put_expiring(self, key: bytes, value: bytes, ttl: int, lease: int = 0) -> int:
        """Put a key with a new lease, and return the lease. A lease that expires before the put is granted again."""
        while True:
            began, granted = time.monotonic(), self.grant(ttl, lease)
            try:
                self.put(key, value, granted)
            except grpc.RpcError as error:
                if error.code() is not grpc.StatusCode.NOT_FOUND or time.monotonic() - began < ttl:
                    raise
            else:
                return granted


class Writer(threading.Thread):
    """Sends a mix of writes to its own keys, so that it knows their last acknowledged values.

    ``known`` has the expected value of each key. After a write gets no response, its keys are ``unsure`` until etcd
    must have abandoned that write, because it could still be applied after a later write.
    """

    def __init__(
        self,
        name: str,
        *endpoints: str,
        seed: int = 1,
        pause: float = 0.004,
        ttl: int = 4,
        credentials: grpc.ChannelCredentials | None = None,
    ) -> None:
        """The writer fails over to the next endpoint after an error. Some keys have leases of ``ttl`` seconds."""
        super().__init__(name=name, daemon=True)
        self.endpoints = list(endpoints)
        self.client = Client(endpoints[0], credentials=credentials)
        self.pause = pause
        self.ttl = ttl
        self.known: dict[bytes, bytes | None] = {}
        self.unsure: dict[bytes, float] = {}
        self.acknowledged = self.refused = 0
        self.longest_pause = 0.0
        self.last_revision = 0
        self._random = random.Random(seed)
        self._stop_now = threading.Event()
        self._number = 0

    def run(self) -> None:
        last = time.monotonic()
        while not self._stop_now.is_set():
            if self._write():
                now = time.monotonic()
                self.longest_pause = max(self.longest_pause, now - last)
                last = now
            time.sleep(self.pause)

    def end(self) -> None:
        """Ask the thread to stop, without waiting for it."""
        self._stop_now.set()

    def finish(self) -> None:
        self.end()
        self.join()

    def _write(self) -> bool:
        self._number += 1
        began = time.monotonic()
        key = f"/{self.name}/{self._random.randrange(200)}".encode()
        value = f"{self.name}:{self._number}".encode()
        kind = self._random.randrange(10)
        wanted: dict[bytes, bytes | None] = {key: value}
        try:
            if kind < 6:
                self.last_revision = self.client.put(key, value)
            elif kind < 8:
                other = f"/{self.name}/t{self._random.randrange(50)}".encode()
                wanted[other] = value
                self.last_revision = self.client.txn({key: value, other: value}, [])
            elif kind < 9:
                wanted = {key: None}
                self.last_revision = self.client.delete(key)
            else:
                lease = self.client.grant(self.ttl)
                key = f"/leased/{self.name}/{self._number}".encode()
                wanted = {}
                self.client.put(key, value, lease)
        except grpc.RpcError as error:
            if error.code() is grpc.StatusCode.NOT_FOUND and time.monotonic() - began >= self.ttl:
                return False  # the machine stalled, and the lease expired before the put
            self.refused += 1
            if error.code() in UNSURE:
                self.unsure.update(dict.fromkeys(wanted, time.monotonic() + GIVEN_UP_SECONDS))
            self.endpoints.append(self.endpoints.pop(0))
            self.client.move(self.endpoints[0])
            time.sleep(0.01)
            return False
        self.acknowledged += 1
        self.known.update(wanted)
        for each in wanted:
            if self.unsure.get(each, 0.0) < began:
                self.unsure.pop(each, None)
        return True

    def lost(self, answer: rpc.RangeResponse) -> list[bytes]:
        """Return the keys that do not have their last acknowledged value."""
        held = {kv.key: kv.value for kv in answer.kvs}
        return [key for key, value in self.known.items() if key not in self.unsure and held.get(key) != value]


class Watcher(threading.Thread):
    """Watches all keys from a start revision, and resumes at the next revision after an error or a ``move``."""

    def __init__(self, endpoint: str, start: int, credentials: grpc.ChannelCredentials | None = None) -> None:
        super().__init__(daemon=True)
        self.credentials = credentials
        self.endpoint = endpoint
        self.next = start
        self.events: list[Event] = []
        self.problem = ""
        self._stopped = False
        self._call: Any = None

    def run(self) -> None:
        while not self._stopped:
            try:
                self._watch()
            except grpc.RpcError:
                time.sleep(0.02)

    def _watch(self) -> None:
        client, over = Client(self.endpoint, credentials=self.credentials), threading.Event()
        self._call = client.channel.stream_stream("/etcdserverpb.Watch/Watch")(self._requests(over))
        try:
            self._take(self._call)
        finally:
            over.set()
            client.channel.close()

    def _take(self, bodies: Iterator[bytes]) -> None:
        for body in bodies:
            response = rpc.WatchResponse.FromString(body)
            if response.compact_revision:
                self.problem = f"canceled, compact revision {response.compact_revision}"
                self._stopped = True
            if response.canceled:  # without a compaction, this is temporary: a fence has enabled authentication
                time.sleep(0.2)
                return
            for event in response.events:
                self.events.append((event.kv.mod_revision, event.type, event.kv.key, event.kv.value))
            if response.events:
                self.next = response.events[-1].kv.mod_revision + 1

    def _requests(self, over: threading.Event) -> Iterator[bytes]:
        create = rpc.WatchCreateRequest(key=b"\0", range_end=b"\0", start_revision=self.next)
        mine = self.endpoint
        yield rpc.WatchRequest(create_request=create).SerializeToString()
        while not (over.wait(0.05) or self._stopped or self.endpoint != mine):
            pass

    def move(self, endpoint: str) -> None:
        self.endpoint = endpoint
        if self._call is not None:
            self._call.cancel()

    def end(self) -> None:
        self._stopped = True
        if self._call is not None:
            self._call.cancel()

    def finish(self, upto: int, seconds: float = 120.0) -> list[Event]:
        """Wait for all events up to a revision, stop watching, and return those events."""
        until(lambda: self.next > upto or self.problem, seconds)
        self.end()
        return [event for event in self.events if event[0] <= upto]


def until(condition: Any, seconds: float = 120.0) -> bool:
    """Poll a condition, and return whether it became true within ``seconds``."""
    return bool(poll(condition, seconds, 0.02))
