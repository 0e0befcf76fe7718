"""A client logs in again after a timeout only if its auth token is the cause."""

from contextlib import closing, suppress
from unittest.mock import Mock

import grpc
import pytest
from grpc import StatusCode

from pyetcd.launch.polling import poll
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.client import RANGE, RETRYABLE_CODES, AccessSettings, ClusterClient
from pyetcd.remote_cluster.token_probe import TokenProbe
from tests.servers import UPSTREAM_ETCD, Server, etcdctl
from tests.upstream_tools import require_tool


@pytest.mark.parametrize(
    ("codes", "is_blamed"),
    [
        pytest.param([StatusCode.DEADLINE_EXCEEDED], False, id="paused member"),
        pytest.param([StatusCode.UNAVAILABLE], False, id="stopped member"),
        pytest.param([StatusCode.INVALID_ARGUMENT, StatusCode.OK], False, id="slow request or end of a pause"),
        pytest.param([StatusCode.INVALID_ARGUMENT, StatusCode.DEADLINE_EXCEEDED], True, id="restored cluster"),
    ],
)
def test_token_is_blamed_only_if_the_member_responds_without_it_and_hangs_with_it(codes, is_blamed):
    probe, read = TokenProbe(RETRYABLE_CODES), Mock()
    for token in ("first", "second"):
        read.reset_mock()
        for code in codes:
            probe.start("member", token, read)  # Further timeouts start no further probe.
            read.return_value.add_done_callback.call_args.args[0](Mock(**{"code.return_value": code}))
        assert [call.args[0] for call in read.call_args_list] == ["", token][: len(codes)]
        assert probe.hanging_token == (token if is_blamed else None)


@pytest.mark.all
def test_client_logs_in_again_if_its_token_has_a_raft_index_that_etcd_has_not_reached(tmp_path):
    require_tool("etcd")
    with Server(UPSTREAM_ETCD, tmp_path, ["--bcrypt-cost=4"]) as server:
        for command in ("user add root:secret", "auth enable"):
            etcdctl(server.endpoint, *command.split()).check_returncode()
        with closing(ClusterClient([server.endpoint], AccessSettings(user="root", password="secret"))) as client:
            client._tokens["root"] = "abcdefghijklmnop.1000000"

            def read():
                with suppress(grpc.RpcError):
                    return client.call_once(RANGE, rpc.RangeRequest(key=b"a"), bytes, 1.0)

            assert not read()
            assert poll(read, 120)
