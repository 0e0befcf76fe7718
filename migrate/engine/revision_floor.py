"""Raise the destination's revision. etcd has no request for that, so each revision takes one put of a padding key."""

from __future__ import annotations

import time
from collections.abc import Callable

import grpc
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.client import TXN
from pyetcd.remote_cluster.errors import UnexpectedWrite

from .operations import delete, put
from .origin import read_key
from .target_writer import TargetWriter, may_repeat, raise_first_error

PADDING_KEY = b"pyetcd/migrate/padding"
MAX_PADDING = 150_000
"""The largest gap that the engine closes, which takes about a minute."""
IN_FLIGHT = 200


def raise_revision(writer: TargetWriter, key: bytes, revision: int, on_progress: Callable[[], object]) -> None:
    """Raise the revision to at least ``revision``, and leave no key behind."""
    cluster, ownership, operations = writer.cluster, writer.ownership, [put(key)]
    if ownership.revision >= revision:
        return
    writer.write(operations)
    applied_at = time.monotonic()
    while (missing := min(revision - 1 - ownership.revision, IN_FLIGHT)) > 0:
        writer.announce(operations)
        padding = read_key(cluster.range, key)
        if padding is None:
            raise UnexpectedWrite(f"another client has deleted the padding key at {cluster.endpoint}")
        # This guard holds in any order of the requests, but neither in another cluster nor after the deletion.
        guard = rpc.Compare(target=rpc.Compare.CREATE, key=key, create_revision=padding.create_revision)
        request = rpc.TxnRequest(compare=[guard], success=operations)
        with writer.connection.calls(TXN) as start:
            calls = [start(request, operations) for _ in range(missing)]
            responses = [each.exception() or rpc.TxnResponse.FromString(each.result()) for each in calls]
        applied = [each.header.revision for each in responses if not isinstance(each, grpc.RpcError) and each.succeeded]
        for each in sorted(applied):
            writer.record(operations, each)
        applied_at = time.monotonic() if applied else applied_at
        if any(map(may_repeat, responses)) and cluster.pause_for_retry(applied_at):
            responses = [each for each in responses if not may_repeat(each)]
        raise_first_error(responses)
        try:
            on_progress()
        except Exception:
            writer.write([delete(key)])
            raise
    writer.write([delete(key)])
