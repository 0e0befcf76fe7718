"""An interrupted read is repeated only after a probe shows that it did not stop the member."""

import errno
import socket
from contextlib import closing, nullcontext
from unittest.mock import Mock

import grpc
import pytest

from pyetcd.grpc_client.response_parser import CallEnded
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster import fatal_reads
from pyetcd.remote_cluster.client import ClusterClient
from pyetcd.remote_cluster.errors import ClusterUnavailable, MemberExited
from tests.backup.load import delete, put
from tests.migrate.migration_process import upstream_server
from tests.migrate.workload import KV, Client

READ = rpc.RangeRequest(key=b"a", range_end=b"z")


@pytest.fixture
def connect(monkeypatch):
    monkeypatch.setattr(fatal_reads, "EXIT_SECONDS", 0)
    monkeypatch.setattr(fatal_reads, "open_socket", Mock())
    return fatal_reads.open_socket


@pytest.fixture
def reads():
    reads = fatal_reads.FatalReads({"first": Mock(), "second": Mock()})
    reads.record("first", READ, CallEnded(grpc.StatusCode.UNAVAILABLE, "Socket closed"))
    return reads


@pytest.mark.parametrize("error", [socket.gaierror(socket.EAI_AGAIN, ""), OSError(errno.EMFILE, "")])
def test_read_is_held_back_until_the_member_can_be_probed(reads, connect, error):
    connect.side_effect = [error, ConnectionRefusedError()]
    with pytest.raises(ClusterUnavailable, match="member at first"):
        reads.check(READ, list)
    with pytest.raises(MemberExited):
        reads.check(READ, list)


@pytest.mark.parametrize("error", [None, TimeoutError(), socket.gaierror(socket.EAI_NONAME, "")])
def test_read_is_allowed_after_one_probe_if_the_member_listens_or_its_machine_is_gone(reads, connect, error):
    connect.side_effect = error
    reads.check(READ, list)
    reads.check(READ, list)
    assert connect.call_count == 1


@pytest.mark.parametrize(
    ("kind", "deleted", "is_repeated"),
    [
        ("key", None, True),
        ("key", [b"b"], True),
        ("key", [b"a"], False),
        ("repeated listing", [], True),
        ("repeated listing", [b"b"], False),
        ("small page", None, True),
        ("small page", [], False),
        ("page", None, False),
    ],
)
def test_read_is_repeated_after_an_exit_only_if_it_cannot_be_the_cause(connect, kind, deleted, is_repeated):
    connect.side_effect = ConnectionRefusedError()
    reads = fatal_reads.FatalReads({"first": Mock(), "second": Mock()})
    request = rpc.RangeRequest(key=b"a", range_end=b"" if kind == "key" else b"z", keys_only="listing" in kind)
    reads.record_success(request)
    if kind == "small page":
        reads.expect_small(request)
    reads.record("first", request, CallEnded(grpc.StatusCode.UNAVAILABLE, "Socket closed"))
    for evidence in (deleted, []):  # A later compaction removes the evidence, but does not repair the key.
        with nullcontext() if is_repeated else pytest.raises(MemberExited):
            reads.check(READ, Mock(return_value=evidence))


@pytest.mark.parametrize("is_fatal", [False, True])
def test_key_that_would_crash_etcd_is_recognized_without_reading_it(is_fatal, tmp_path):
    with upstream_server(tmp_path) as server, closing(ClusterClient([server.endpoint])) as cluster:
        client = Client(server.endpoint)
        client.put(b"z", b"1")
        client.call(KV + "Txn", rpc.TxnRequest(success=[delete("z", "\0")] * is_fatal + [put("z")]), rpc.TxnResponse)
        assert cluster._deleted_at_compaction([]) is None
        client.call(KV + "Compact", rpc.CompactionRequest(revision=3, physical=True), rpc.CompactionResponse)
        assert cluster._deleted_at_compaction([]) == [b"z"] * is_fatal
