"""A workload like that of the Kubernetes API server, for servers that implement only what Kubernetes needs."""

from __future__ import annotations

from dataclasses import replace
from typing import ClassVar

from pyetcd.pb import rpc_pb2

from ..case_format.requests import compare_and_swap_txn
from .history import WatchHistory
from .workload import Client, WorkloadConfig


class KubernetesClient(Client):
    """A client that writes only with compare-and-swap transactions, as the Kubernetes API server does.

    A transaction whose comparison fails is not added to the operation history.
    """

    KINDS: ClassVar[dict[str, int]] = {"get": 25, "delete": 10, "cas": 55, "list": 10}

    def _cas(self, key: bytes, value: bytes, expected: int) -> tuple[object, ...]:
        return self._compare_and_swap(key, expected, rpc_pb2.RequestOp(request_put={"key": key, "value": value}))

    def _delete(self, key: bytes, value: bytes, expected: int) -> tuple[object, ...]:
        return (
            self._compare_and_swap(key, expected, rpc_pb2.RequestOp(request_delete_range={"key": key}))
            if expected
            else ()
        )

    def _compare_and_swap(self, key: bytes, expected: int, change: rpc_pb2.RequestOp) -> tuple[object, ...]:
        response = self._send("KV/Txn", compare_and_swap_txn(key, expected, change), rpc_pb2.TxnResponse)
        if response.succeeded:
            self._mods[key] = response.header.revision if change.HasField("request_put") else 0
            return response.header.revision, True
        self._mods[key] = next((kv.mod_revision for each in response.responses for kv in each.response_range.kvs), 0)
        # Leave the failed transaction out of the history, because the checker would order it by the revision in its
        # response header. Kubernetes 1.37 ignores that revision.
        return ()


class WatchCacheClient(KubernetesClient):
    """Writes without a failure branch, as Kubernetes 1.38 does.

    After a conflict, the API server lets its cache reach the response's revision, so that revision is checked too.
    """

    def call(self, kind: str, key: bytes) -> bool:
        self._has_conflict = False
        is_answered = super().call(kind, key)
        if self._has_conflict:
            self.history[-1] = replace(self.history[-1], kind="cas")  # A failed "delete" would mean a missing key.
            super().call("get", key)
        return is_answered

    def _compare_and_swap(self, key: bytes, expected: int, change: rpc_pb2.RequestOp) -> tuple[object, ...]:
        request = compare_and_swap_txn(key, expected, change)
        request.ClearField("failure")
        response = self._send("KV/Txn", request, rpc_pb2.TxnResponse)
        self._has_conflict = not response.succeeded
        self._mods[key] = response.header.revision if response.succeeded and change.HasField("request_put") else 0
        return response.header.revision, response.succeeded


def kubernetes_watchers(load: WorkloadConfig, start: int) -> list[WatchHistory]:
    """Return watchers that are configured like those of the Kubernetes API server.

    The watchers request progress notifications, and use no filters. Those of Kubernetes 1.38 omit ``prev_kv``.
    """
    ranges = {"all keys": (load.prefix, load.range_end), "one key": (load.prefix + b"1", b"")}
    return [
        WatchHistory(
            name + suffix, key, end, start, prev_kv=not load.uses_watch_cache, progress_notify=True, kubernetes=True
        )
        for name, (key, end) in ranges.items()
        for suffix in ("", ", reconnecting")
    ]
