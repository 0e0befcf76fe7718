"""An interrupted read is repeated only after a probe shows that it did not stop the member."""

import errno
import socket
from unittest.mock import Mock

import grpc
import pytest

from pyetcd.grpc_client.response_parser import CallEnded
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster import fatal_reads
from pyetcd.remote_cluster.errors import ClusterUnavailable, MemberExited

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
        reads.check(READ)
    with pytest.raises(MemberExited):
        reads.check(READ)


@pytest.mark.parametrize("error", [None, TimeoutError(), socket.gaierror(socket.EAI_NONAME, "")])
def test_read_is_allowed_after_one_probe_if_the_member_listens_or_its_machine_is_gone(reads, connect, error):
    connect.side_effect = error
    reads.check(READ)
    reads.check(READ)
    assert connect.call_count == 1
