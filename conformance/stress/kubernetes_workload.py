"""A workload like that of the Kubernetes API server, for servers that implement only what Kubernetes needs."""

from __future__ import annotations

import threading
from dataclasses import replace
from typing import ClassVar

from pyetcd.pb import rpc_pb2

from ..case_format.requests import compare_and_swap_txn
from .history import CONFLICT, Operation, WatchHistory
from .workload import Client, WorkloadConfig

OWN_KEY_SHARE = 0.15  # On a client's own key, no other write can explain a conflict.


class KubernetesClient(Client):
    """A client that writes only with compare-and-swap transactions, as the Kubernetes API server does."""

    KINDS: ClassVar[dict[str, int]] = {"get": 25, "delete": 10, "cas": 55, "list": 10}

    def run(self, stop: threading.Event) -> None:
        self._try_every_outcome(self._load.own_key(self.number))
        super().run(stop)

    def _try_every_outcome(self, key: bytes) -> None:
        """Cause each kind of conflict once, because random requests can miss one on a slow server."""
        self.call("cas", key)
        created = self._mods.get(key, 0)
        self.call("cas", key)
        self.call("get", key)
        updated, outdated = self._mods.get(key, 0), (("cas", created), ("delete", created))
        for kind, expected in (("cas", 0), ("cas", 0), *outdated, ("delete", updated), *outdated):
            self._mods[key] = expected
            self.call(kind, key)

    def call_random(self) -> bool:
        if self._random.random() >= OWN_KEY_SHARE:
            return super().call_random()
        key = self._load.own_key(self.number)
        return self.call(self._random.choice(("cas", "delete") if self._mods.get(key) else ("cas", "cas", "get")), key)

    def _is_create_or_update(self, op: Operation) -> bool:
        return op.kind == "cas" and not op.expected and self._count % 4 == 0

    def _cas(self, op: Operation) -> list[Operation]:
        return self._compare_and_swap(op, rpc_pb2.RequestOp(request_put={"key": op.key, "value": op.value}))

    def _delete(self, op: Operation) -> list[Operation]:
        change = rpc_pb2.RequestOp(request_delete_range={"key": op.key})
        return self._compare_and_swap(replace(op, is_conditional=True), change) if op.expected else []

    def _compare_and_swap(self, op: Operation, change: rpc_pb2.RequestOp) -> list[Operation]:
        request = compare_and_swap_txn(op.key, op.expected, change)
        if op.is_new:
            request.ClearField("failure")
        elif self._is_create_or_update(op):
            request.failure.add(request_range={"key": op.key})
        response = self._send("KV/Txn", request, rpc_pb2.TxnResponse)
        revision = response.header.revision
        self._mods[op.key] = revision if response.succeeded and change.HasField("request_put") else 0
        if response.succeeded:
            return [replace(op, result=(revision, True))]
        reads = [self._remember(op.key, each.response_range) for each in response.responses[: len(request.failure)]]
        if self._load.kubernetes and not op.is_new:
            return [replace(op, kind=CONFLICT, result=(0, *reads))]
        gets = [replace(op, kind="get", result=(revision, pair)) for pair in reads]
        return [*gets, replace(op, kind="cas", result=(revision, False))]  # A failed "delete" would mean a missing key.


class WatchCacheClient(KubernetesClient):
    """Updates and deletes without a failure branch, as Kubernetes 1.38 does.

    After a conflict, the API server lets its cache reach the response's revision, so that revision is checked too.
    """

    def call(self, kind: str, key: bytes) -> bool:
        count = len(self.history)
        is_answered = super().call(kind, key)
        if is_answered and any(op.kind in ("cas", CONFLICT) and not op.has_written for op in self.history[count:]):
            super().call("get", key)
        return is_answered

    def _is_new(self, kind: str, key: bytes) -> bool:
        return kind in ("cas", "delete") and bool(self._mods.get(key))


def kubernetes_watchers(load: WorkloadConfig, start: int) -> list[WatchHistory]:
    """Return watchers that are configured like those of the Kubernetes API server.

    The watchers request progress notifications, and use no filters. Those of Kubernetes 1.38 omit ``prev_kv``.
    """
    ranges = {"all keys": (load.prefix, load.range_end), "one key": (load.prefix + b"1", b"")}
    forms = {"": True, " without prev_kv": False} if load.uses_watch_cache else {"": True}
    return [
        WatchHistory(name + form + suffix, key, end, start, prev_kv, progress_notify=True, kubernetes=True)
        for form, prev_kv in forms.items()
        for name, (key, end) in ranges.items()
        for suffix in ("", ", reconnecting")
    ]
