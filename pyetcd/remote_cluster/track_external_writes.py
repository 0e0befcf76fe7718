"""Finds the keys that other clients write to a cluster while this process replicates data into that cluster.

This process needs to know those keys so that it does not delete them.

If no other client writes, the transactions of this process get consecutive revisions. A gap in the revisions therefore
means that another client has written. This module finds that client's keys by watching the revisions in the gap.
"""

from __future__ import annotations

import threading
from collections.abc import Iterable, Iterator
from typing import Any

import grpc

from pyetcd.pb import rpc_pb2 as rpc

from .client import WATCH, ClusterClient

DELETE = 1
TIMEOUT_SECONDS = 5.0
MAX_KEYS = 1000
"""The maximum number of tracked keys. Above this limit, every key is treated as written by another client."""


class ExternalWrites:
    """Tracks the keys that other clients write to a cluster while this process replicates data to that cluster.

    Attributes:
        last_own_revision: The revision of the last transaction that this process committed in the cluster.
        keys: The keys that other clients have written. A key is removed when this process overwrites or deletes it.
    """

    def __init__(self, last_own_revision: int = 0, keys: Iterable[bytes] = ()) -> None:
        self.last_own_revision = last_own_revision
        self.keys = set(keys)

    def __contains__(self, kv: Any) -> bool:
        return kv.mod_revision > self.last_own_revision or kv.key in self.keys or len(self.keys) > MAX_KEYS

    def record_write(self, cluster: ClusterClient, operations: Iterable[rpc.RequestOp], revision: int) -> set[bytes]:
        """Record that this process has committed a transaction with ``operations`` at ``revision``.

        The transaction may have overwritten or deleted keys that other clients wrote. Return those keys.
        """
        if revision > self.last_own_revision + 1:
            self.keys |= written_between(cluster, self.last_own_revision + 1, revision)
        overwritten = self.keys & {each.request_put.key or each.request_delete_range.key for each in operations}
        self.keys -= overwritten
        self.last_own_revision = max(self.last_own_revision, revision)
        return overwritten


def written_between(cluster: ClusterClient, first: int, end: int) -> set[bytes]:
    """Return the keys that were put in the revision range ``[first, end)`` and still existed at the end of that range.

    The cluster must already have reached revision ``end``. The result is empty if the revisions are compacted, and is
    incomplete if the connection fails.
    """
    keys: set[bytes] = set()
    finished = threading.Event()
    call = cluster.stream(WATCH, _requests(first, finished), timeout=TIMEOUT_SECONDS)
    try:
        for body in call:
            response = rpc.WatchResponse.FromString(body)
            if response.canceled:
                break
            for event in response.events:
                if event.kv.mod_revision >= end:
                    return keys
                (keys.discard if event.type == DELETE else keys.add)(event.kv.key)
    except grpc.RpcError:
        return keys
    finally:
        finished.set()
        call.cancel()
    return keys


def _requests(first: int, finished: threading.Event) -> Iterator[bytes]:
    create = rpc.WatchCreateRequest(key=b"\0", range_end=b"\0", start_revision=first)
    yield rpc.WatchRequest(create_request=create).SerializeToString()
    finished.wait(TIMEOUT_SECONDS)
