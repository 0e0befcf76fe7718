"""When a ReloadingChannel is replaced, with fake channels whose states the test sets."""

from contextlib import closing
from unittest.mock import Mock

import grpc
import pytest

from pyetcd.grpc_client import reloading_channels
from pyetcd.grpc_client.channel import open_channel
from pyetcd.grpc_client.endpoints import Endpoint
from pyetcd.grpc_client.reloading_channels import STANDBY_INTERVAL_SECONDS, ReloadingChannel, State
from pyetcd.grpc_client.reloading_files import ReloadingFiles
from pyetcd.launch.certificates import Authority
from pyetcd.remote_cluster.client import TXN, ClusterClient, error_message
from pyetcd.remote_cluster.connection_settings import AccessSettings
from pyetcd.testing import Etcd


class FakeChannel:
    def __init__(self, credentials):
        self.credentials, self.state = credentials, State.IDLE

    def check_connectivity_state(self, connect):
        if connect:
            self.state = State.CONNECTING
        return self.state.value[0]


@pytest.fixture
def clock(monkeypatch):
    monkeypatch.setattr(reloading_channels, "monotonic", clock := Mock(return_value=0.0))
    return clock


@pytest.fixture
def opened(monkeypatch):
    channels = []

    def open_fake(endpoint, credentials, *_):
        channels.append(FakeChannel(credentials))
        return channels[-1]

    monkeypatch.setattr(reloading_channels, "open_channel", open_fake)
    return channels


@pytest.mark.parametrize("state", [State.IDLE, State.CONNECTING, State.TRANSIENT_FAILURE])
def test_changed_files_replace_a_channel_only_when_it_is_not_connected(opened, tmp_path, state):
    (file := tmp_path / "file").write_text("old")
    retired = []
    channel = ReloadingChannel(Endpoint("[::1]:1", True), ReloadingFiles([file], file.read_text), retire=retired.append)
    opened[0].state = State.READY
    file.write_text("new")
    assert channel.current().credentials == "old"
    opened[0].state = state
    assert channel.current() is channel.current() is opened[1]
    assert (opened[1].credentials, retired, set(channel.detach())) == ("new", opened[:1], set(opened))


def test_failing_channel_stays_until_a_standby_has_connected(opened, clock):
    retired = []
    channel = ReloadingChannel(Endpoint("etcd.test:1", False), None, retire=retired.append)
    for _ in range(10 * int(STANDBY_INTERVAL_SECONDS)):
        clock.return_value += 1
        for each in opened:
            each.state = State.TRANSIENT_FAILURE
        assert channel.current() is opened[0]
    assert len(opened) == 11
    clock.return_value += 100  # A slow connection attempt is not interrupted.
    assert channel.current() is opened[0]
    opened[10].state = State.READY
    assert channel.current() is opened[10]
    assert retired == [*opened[1:10], opened[0]]


@pytest.mark.parametrize("target", ["127.0.0.1:1", "[::1]:1", "[::1]", "unix:/run/etcd.sock"])
def test_address_without_a_host_name_gets_no_standby(opened, clock, tmp_path, target):
    channel = ReloadingChannel(Endpoint(target, True), ReloadingFiles([], object))
    opened[0].state, clock.return_value = State.TRANSIENT_FAILURE, 100.0
    assert [channel.current()] == opened


def test_state_of_a_real_channel_is_accessible_through_an_interceptor():
    """The state comes from a private attribute of grpcio."""
    with closing(open_channel(Endpoint("127.0.0.1:1", False))) as channel:
        wrapped = grpc.intercept_channel(channel, Mock(grpc.UnaryUnaryClientInterceptor))
        with pytest.raises(grpc.RpcError):
            channel.unary_unary("/test/Call")(b"")
        assert reloading_channels._state(wrapped) is State.TRANSIENT_FAILURE


def test_tools_keep_their_tls_context_while_a_file_is_half_written(tmp_path):
    authority = Authority(tmp_path)
    pair = authority.issue("app")
    access = AccessSettings(ca=authority.file, certificate=pair.cert, key=pair.key)
    first = access.tls_context()
    (tmp_path / "app.key").write_text("-----BEGIN")
    assert access.tls_context() is first
    authority.issue("app")
    assert access.tls_context() is not first


def test_tools_can_read_metrics_over_tls_after_they_have_opened_a_grpc_connection():
    with (
        Etcd(tls=True) as etcd,
        closing(ClusterClient([etcd.url], AccessSettings(ca=str(etcd.tls_files.ca)))) as client,
    ):
        client.pipelined_calls(client.endpoint, TXN).close()
        assert client.http_get("/metrics")


def test_tools_explain_a_rejected_client_certificate():
    error = Mock(details=lambda: "failed to connect to all addresses; last error: Unwrap failed (TSI_DATA_CORRUPTED)")
    assert "probably rejected the client certificate" in error_message(error)
