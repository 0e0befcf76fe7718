"""Raise the destination's revision. etcd has no request for that, so each revision takes one put of a padding key."""

from __future__ import annotations

from collections.abc import Callable

import grpc
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.client import TXN
from pyetcd.remote_cluster.errors import UnexpectedWrite

from .operations import delete, put
from .origin import read_key
from .target_writer import RESPONSE_TIMEOUT_SECONDS, TargetWriter, raise_first_error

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
    while (missing := min(revision - 1 - ownership.revision, IN_FLIGHT)) > 0:
        writer.announce(operations)
        padding = read_key(cluster.range, key)
        if padding is None:
            raise UnexpectedWrite(f"another client has deleted the padding key at {cluster.endpoint}")
        # This guard holds in any order of the requests, but neither in another cluster nor after the deletion.
        guard = rpc.Compare(target=rpc.Compare.CREATE, key=key, create_revision=padding.create_revision)
        requests = [rpc.TxnRequest(compare=[guard], success=operations)] * missing
        responses = cluster.call_pipelined(TXN, requests, rpc.TxnResponse.FromString, RESPONSE_TIMEOUT_SECONDS)
        applied = [each.header.revision for each in responses if not isinstance(each, grpc.RpcError) and each.succeeded]
        for each in sorted(applied):
            writer.record(operations, each)
        raise_first_error(responses)
        try:
            on_progress()
        except Exception:
            writer.write([delete(key)])
            raise
    writer.write([delete(key)])
