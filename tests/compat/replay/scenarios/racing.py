"""Record clients that race on a few keys of a three-member cluster whose leader is killed."""

from __future__ import annotations

import random
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from typing import Any

import grpc
from pyetcd.compat.kubernetes.etcd_backend import EtcdBackend

from tests.compat.record.recording_proxy import RecordingProxy
from tests.compat.replay.replaying import RawClient
from tests.upstream_tools import require_tool

CLIENTS, KEYS = 7, 12
ALL_KEYS = {"key": b"/race/", "range_end": b"/race0"}


class Racer:
    """A client that sends random requests. All racers share the list ``leases``."""

    def __init__(self, endpoint: str, seed: str, leases: list[int], proxy: RecordingProxy, prev_kv: bool) -> None:
        self.etcd, self.random, self.leases = RawClient(endpoint, "racer"), random.Random(seed), leases
        self.proxy, self.prev_kv = proxy, prev_kv
        self.revision = 1
        self.initial_watch = self.etcd.watch()
        self.initial_watch.create(**ALL_KEYS, prev_kv=True)
        self._open_watch()
        self.actions: dict[Callable[[], Any], int] = {
            self.put: 20, self.swap: 15, self.delete: 6, self.read: 18, self.compact: 1, self.grant: 4, self.revoke: 2,
            self.time_to_live: 5, self.list_leases: 1, self.renew: 6, self.hasty_put: 4, self.create_watcher: 3,
            self.cancel_watcher: 4, self.request_progress: 1, self.lock: 2, self.elect: 1,
        }  # fmt: skip

    def run(self, count: int) -> None:
        for action in self.random.choices(list(self.actions), list(self.actions.values()), k=count):
            with suppress(grpc.RpcError):
                grpc.channel_ready_future(self.etcd.channel).result(120)
                if (response := action()) is not None:
                    self.revision = response.header.revision

    def close(self) -> None:
        self.etcd.close()

    def key(self) -> bytes:
        return b"/race/%d" % self.random.randrange(KEYS)

    def lease(self) -> int:
        return self.random.choice(self.leases[-8:])

    def past(self) -> int:
        return max(1, self.revision - self.random.randrange(60))

    def put(self) -> Any:
        lease = self.random.choice([0, self.lease()])
        return self.etcd("KV.Put", key=self.key(), value=self.random.randbytes(20), prev_kv=True, lease=lease)

    def hasty_put(self) -> Any:
        """Send a put whose outcome is often unknown."""
        return self.etcd("KV.Put", timeout=self.random.uniform(0.001, 0.01), key=self.key(), value=b"hasty")

    def swap(self) -> Any:
        key = self.key()
        found = self.etcd("KV.Range", key=key, serializable=self.random.random() < 0.5).kvs
        compare = {"key": key, "target": "MOD", "mod_revision": found[0].mod_revision if found else 0}
        put = {"request_put": {"key": key, "value": b"swapped", "lease": self.random.choice([0, 0, 0, self.lease()])}}
        return self.etcd("KV.Txn", compare=[compare], success=[put], failure=[{"request_range": {"key": key}}])

    def delete(self) -> Any:
        key = self.key()
        return self.etcd("KV.DeleteRange", key=key, range_end=self.random.choice([b"", b"", key + b"9"]), prev_kv=True)

    def read(self) -> Any:
        revision = self.random.choice([0, self.past(), self.past(), self.revision + 3])
        return self.etcd("KV.Range", **ALL_KEYS, revision=revision, serializable=self.random.random() < 0.3)

    def compact(self) -> Any:
        """Compact only recorded revisions, because the recorder's watch may have to resume on another member."""
        return self.etcd("KV.Compact", revision=self.proxy.recorded_revision(), physical=self.random.random() < 0.5)

    def grant(self) -> None:
        self.leases.append(self.etcd("Lease.LeaseGrant", TTL=2).ID)

    def revoke(self) -> Any:
        return self.etcd("Lease.LeaseRevoke", ID=self.lease())

    def time_to_live(self) -> None:
        self.etcd("Lease.LeaseTimeToLive", ID=self.random.choice(self.leases[-60:]), keys=True)

    def list_leases(self) -> None:
        self.etcd("Lease.LeaseLeases")

    def renew(self) -> None:
        self.etcd("Lease.LeaseKeepAlive", ID=self.lease())

    def lock(self) -> Any:
        lease = self.etcd("Lease.LeaseGrant", TTL=2).ID
        return self.etcd("Lock.Unlock", key=self.etcd("Lock.Lock", timeout=0.2, name=b"/lock", lease=lease).key)

    def elect(self) -> Any:
        lease = self.etcd("Lease.LeaseGrant", TTL=2).ID
        leader = self.etcd("Election.Campaign", timeout=0.2, name=b"/election", lease=lease, value=b"first").leader
        self.etcd("Election.Proclaim", leader=leader, value=b"second")
        self.etcd("Election.Leader", name=b"/election")
        return self.etcd("Election.Resign", leader=leader)

    def create_watcher(self) -> None:
        if self.watch.call.status is not None:
            self._open_watch()
        start = self.random.choice([0, self.past()])
        self.watch.send(create_request={**ALL_KEYS, "prev_kv": self.prev_kv, "start_revision": start})
        self.created += 1

    def cancel_watcher(self) -> None:
        if self.canceled < self.created - 1:
            self.watch.send(cancel_request={"watch_id": self.canceled})
            self.canceled += 1

    def request_progress(self) -> None:
        self.watch.send(progress_request={})

    def _open_watch(self) -> None:
        self.watch, self.created, self.canceled = self.etcd.watch(), 0, 0


def record(folder: Path, seed: int = 0, actions: int = 600, prev_kv: bool = True) -> Path:
    """Record ``actions`` actions of each client, and return the recording. The first client bypasses the proxy.

    If ``prev_kv`` is false, only the watchers that are created before the first write request previous values. That
    avoids a race in etcd (docs/concepts/how-replay-works.md#watches).
    """
    with ExitStack() as stack:
        store = EtcdBackend(str(require_tool("etcd")), folder, members=3)
        stack.callback(store.stop)
        store.start()
        members = [url.removeprefix("http://") for url in store.urls]
        proxy = stack.enter_context(RecordingProxy(folder, members))
        endpoints, leases = [members[0], *list(proxy.routes) * CLIENTS], [1]
        racers = [
            stack.enter_context(closing(Racer(endpoints[n], f"{seed}/{n}", leases, proxy, prev_kv)))
            for n in range(CLIENTS)
        ]
        with ThreadPoolExecutor(CLIENTS) as pool:
            list(pool.map(lambda racer: racer.run(actions // 3), racers))
            during_failure = pool.map(lambda racer: racer.run(actions // 3), racers)
            store.kill_leader()
            list(during_failure)
            list(pool.map(lambda racer: racer.run(actions // 3), racers))
        assert proxy.stop() == 0, proxy.log_text()
    return proxy.directory
