"""A workload like that of the Kubernetes API server, for servers that implement only what Kubernetes needs."""

from __future__ import annotations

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
        # response header. Kubernetes ignores that revision, so a server is not required to report it correctly.
        return ()


def kubernetes_watchers(load: WorkloadConfig, start: int) -> list[WatchHistory]:
    """Return watchers that are configured like those of the Kubernetes API server.

    The watchers request ``prev_kv`` and progress notifications, and use no filters.
    """
    ranges = {"all keys": (load.prefix, load.range_end), "one key": (load.prefix + b"1", b"")}
    return [
        WatchHistory(name + suffix, key, end, start, prev_kv=True, progress_notify=True)
        for name, (key, end) in ranges.items()
        for suffix in ("", ", reconnecting")
    ]
