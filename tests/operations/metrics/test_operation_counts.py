"""Every way of executing a request adds the same amounts to the etcd_mvcc_*_total metrics as etcd does."""

import re
from urllib.request import urlopen

import grpc
import pytest

from pyetcd.pb import rpc_pb2 as rpc
from tests.servers import UPSTREAM_ETCD, Server, command_under_test
from tests.upstream_tools import require_tool

MANY = {"key": b"many/", "range_end": b"many0"}  # enough keys that pyetcd splits a request into steps
TRUE = {"key": b"a", "target": "VERSION", "result": "GREATER", "version": 0}
FALSE = TRUE | {"result": "EQUAL"}
TRUE_FOR_MANY = TRUE | MANY
GET = {"request_range": {"key": b"a"}}


def put(key=b"a", **options):
    return {"request_put": {"key": key, **options}}


def delete(key=b"a", **options):
    return {"request_delete_range": {"key": key, **options}}


def txn(compare=(), success=(), failure=()):
    return rpc.TxnRequest(compare=compare, success=success, failure=failure)


def kubernetes_txn(revision):
    return txn([{"key": b"new", "target": "MOD", "mod_revision": revision}], [put(b"new", value=b"1")], [GET])


# The numbers are the increases of the range, put, delete and txn counters.
CASES = {
    "get": (rpc.RangeRequest(key=b"a"), (1, 0, 0, 0)),
    "put": (rpc.PutRequest(key=b"a", value=b"1"), (0, 1, 0, 0)),
    "put with prev_kv": (rpc.PutRequest(key=b"a", prev_kv=True), (1, 1, 0, 1)),
    "put of a new key with prev_kv": (rpc.PutRequest(key=b"absent", prev_kv=True), (1, 1, 0, 1)),
    "put with ignore_value": (rpc.PutRequest(key=b"a", ignore_value=True), (1, 1, 0, 1)),
    "put with ignore_lease and prev_kv": (rpc.PutRequest(key=b"a", ignore_lease=True, prev_kv=True), (1, 1, 0, 1)),
    "delete": (rpc.DeleteRangeRequest(key=b"a"), (0, 0, 1, 0)),
    "delete with prev_kv": (rpc.DeleteRangeRequest(key=b"a", prev_kv=True), (1, 0, 1, 1)),
    "large delete": (rpc.DeleteRangeRequest(**MANY), (0, 0, 1, 0)),
    "large delete with prev_kv": (rpc.DeleteRangeRequest(**MANY, prev_kv=True), (1, 0, 1, 1)),
    "Kubernetes txn that fails": (kubernetes_txn(1), (2, 0, 0, 0)),
    "Kubernetes txn that succeeds": (kubernetes_txn(0), (1, 1, 0, 0)),
    "txn with eight puts": (txn([], [put(b"%d" % n) for n in range(8)]), (0, 8, 0, 1)),
    "txn with two compares and one put": (txn([TRUE, TRUE], [put()]), (2, 1, 0, 1)),
    "txn with two compares and two puts": (txn([TRUE, TRUE], [put(), put(b"b")]), (2, 2, 0, 2)),
    "txn whose first compare fails": (txn([FALSE, TRUE, TRUE], [put()], [GET]), (2, 0, 0, 0)),
    "txn with a nested compare": (txn([TRUE], [{"request_txn": txn([TRUE], [put()])}]), (2, 1, 0, 1)),
    "txn with a put with prev_kv": (txn([TRUE], [put(prev_kv=True)]), (3, 1, 0, 2)),
    "txn with a delete with prev_kv": (txn([TRUE], [delete(prev_kv=True)]), (2, 0, 1, 1)),
    "read-only txn": (txn([TRUE], [GET]), (2, 0, 0, 1)),
    "read-only txn whose first compare fails": (txn([FALSE, TRUE], [GET]), (1, 0, 0, 0)),
    "large read-only txn": (txn([TRUE, TRUE_FOR_MANY, FALSE, TRUE], [], [GET]), (4, 0, 0, 1)),
    "large txn with one delete": (txn([TRUE], [delete(**MANY)]), (1, 0, 1, 0)),
    "large txn with a delete with prev_kv": (txn([], [delete(**MANY, prev_kv=True)]), (1, 0, 1, 1)),
    "large txn with compares and prev_kv": (
        txn([TRUE_FOR_MANY, FALSE, TRUE], [], [{"request_txn": txn([TRUE], [put(prev_kv=True), GET])}]),
        (6, 1, 0, 2),
    ),
}


@pytest.fixture(scope="module", params=["pyetcd", pytest.param("etcd", marks=pytest.mark.all)])
def server(request, tmp_path_factory):
    if request.param == "etcd":
        require_tool("etcd")
    command = UPSTREAM_ETCD if request.param == "etcd" else command_under_test()
    server = Server(command, tmp_path_factory.mktemp("counts"), ["--max-txn-ops=3000"])
    server.start()
    yield server
    server.stop()


def counts(server):
    with urlopen(f"http://{server.endpoint}/metrics", timeout=60) as response:
        found = dict(re.findall(r"^etcd_mvcc_(\w+)_total (\S+)$", response.read().decode(), re.MULTILINE))
    return [float(found[name]) for name in ("range", "put", "delete", "txn")]


def send(server, request, method=None):
    method = method or request.DESCRIPTOR.name.removesuffix("Request")
    with grpc.insecure_channel(server.endpoint, [("grpc.enable_http_proxy", 0)]) as channel:
        list(channel.unary_stream(f"/etcdserverpb.KV/{method}")(request.SerializeToString(), timeout=60))


@pytest.mark.parametrize("case", CASES)
def test_request_raises_the_operation_counters_as_on_etcd(server, case):
    request, expected = CASES[case]
    many = [put(b"many/%d" % n) for n in range(2500)] if case.startswith("large") else []
    send(server, txn([], [put(), *many]))
    before = counts(server)
    send(server, request)
    assert tuple(new - old for new, old in zip(counts(server), before, strict=True)) == expected


@pytest.mark.parametrize(("options", "reads"), [({}, 4), ({"limit": 15}, 3), ({"count_only": True}, 1)])
def test_range_stream_counts_one_read_for_each_chunk_as_on_etcd(server, options, reads):
    send(server, txn([], [put(b"stream/%d" % n) for n in range(100)]))
    before = counts(server)[0]
    send(server, rpc.RangeRequest(key=b"stream/", range_end=b"stream0", **options), "RangeStream")
    assert counts(server)[0] - before == reads
