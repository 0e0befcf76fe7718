"""The duplicate-key check of transactions agrees with upstream etcd."""

from random import Random

import grpc

from pyetcd.api.rpc.request_validation import check_txn
from pyetcd.errors import DuplicateKey
from pyetcd.pb import rpc_pb2 as rpc
from tests.servers import UPSTREAM_ETCD, Server
from tests.upstream_tools import require_tool


def random_txn(random, depth):
    def operation():
        key, end = (bytes([random.randrange(97, 109)]) + random.choice([b"", b"", b"\0"]) for _ in range(2))
        if depth and random.random() < 0.5:
            return {"request_txn": random_txn(random, depth - 1)}
        if random.random() < 0.5:
            return {"request_put": {"key": key}}
        return {"request_delete_range": {"key": key, "range_end": random.choice([b"", b"\0", end, end])}}

    return {branch: [operation() for _ in range(random.randrange(4))] for branch in ("success", "failure")}


def test_random_nested_transaction_is_rejected_exactly_if_etcd_rejects_it(tmp_path):
    require_tool("etcd")
    random, ours, theirs = Random(1), [], []
    with Server(UPSTREAM_ETCD, tmp_path / "etcd") as server, grpc.insecure_channel(server.endpoint) as channel:
        send = channel.unary_unary("/etcdserverpb.KV/Txn", rpc.TxnRequest.SerializeToString)
        for number in range(500):
            request = rpc.TxnRequest(failure=[{"request_txn": random_txn(random, 2)}])
            if send.future(request, timeout=60).exception():
                theirs.append(number)
            try:
                check_txn(request, 128)
            except DuplicateKey:
                ours.append(number)
    assert ours == theirs and 50 < len(ours) < 450
