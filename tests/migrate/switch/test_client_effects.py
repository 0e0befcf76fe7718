"""The dry run warns about what clients will notice, and not about the ordinary situations that look similar."""

from collections import Counter
from contextlib import closing
from types import SimpleNamespace
from unittest.mock import Mock

import pytest
from pyetcd.migrate.preflight import source_metrics
from pyetcd.migrate.runner import coordinator
from pyetcd.migrate.switch.client_effects import describe_ended_calls, describe_silent_members, describe_undo_causes
from pyetcd.migrate.switch.options import CutoverOptions
from pyetcd.migrate.switch.proxy_control import Outcome, Proxies
from pyetcd.migrate.switch.remaining_clients import RemainingClients
from pyetcd.migrate.switch.sides import RemoteSide
from pyetcd.migrate.switch.voters import Voter

from pyetcd.launch.ports import free_port
from pyetcd.remote_cluster.client import ClusterClient


def assert_one_warning(warnings, expected):
    assert [expected in each for each in warnings] == [True] * bool(expected)


@pytest.mark.parametrize(
    ("is_compacted", "calls", "expected"),
    [
        (False, Counter(Watch=2), ""),
        (False, None, ""),
        (True, Counter(LeaseKeepAlive=1), ""),
        (True, Counter(Watch=2), "2 open watch streams"),
        (True, None, "may have watches"),
        (False, Counter(Lock=1, Campaign=1), "ends 2 waiting calls"),
    ],
)
def test_only_calls_that_can_end_cause_a_warning(is_compacted, calls, expected):
    side = SimpleNamespace(name="the source", is_compacted=lambda: is_compacted)
    assert_one_warning(describe_ended_calls(side, calls), expected)


@pytest.mark.parametrize(
    ("calls", "proxied", "expected"),
    [
        (Counter(Watch=2, LeaseKeepAlive=1, Put=4), 3, ""),
        (Counter(Watch=1), 2, ""),
        (Counter(HealthWatch=1), 0, ""),
        (Counter(Put=1), None, ""),
        (Counter(Watch=2, HealthWatch=1), 2, "1 open stream outside the proxy"),
        (Counter(Watch=1), None, "stop any running backup"),
        (Counter(Snapshot=1), 0, "sending 1 snapshot"),
    ],
)
def test_only_downloads_and_streams_outside_the_proxy_predict_an_undo(calls, proxied, expected):
    assert_one_warning(describe_undo_causes("the source", calls, proxied, CutoverOptions()), expected)


@pytest.mark.parametrize(("responds", "expected"), [(True, ""), (False, "do not respond: http://b:2379.")])
def test_only_a_silent_member_is_named(responds, expected):
    voters = [Voter("a", "http://a:2379"), Voter("b", "http://b:2379", responds), Voter("c", "", False)]
    assert_one_warning(describe_silent_members(SimpleNamespace(name="the target", voters=lambda: voters)), expected)


def test_warning_about_a_silent_member_of_a_remote_cluster_has_the_cause():
    url = f"http://127.0.0.1:{free_port()}"
    with closing(ClusterClient([url])) as client:
        side = RemoteSide("the target", Mock(source=client), CutoverOptions(), "none")
        side.voters = lambda: [Voter("a", url, False)]
        assert_one_warning(describe_silent_members(side), f"Cannot connect to {url.removeprefix('http://')}: ")


@pytest.mark.parametrize(("proxied", "expected"), [([1, 1, 2], ""), ([1, 1, 1, 1], "outside the proxy")])
def test_stream_counts_as_direct_only_if_every_sample_shows_it(monkeypatch, proxied, expected):
    counts = iter(proxied)
    monkeypatch.setattr(Proxies, "count_streams", lambda _: next(counts))
    side = SimpleNamespace(name="the source", open_calls=lambda: Counter(Watch=2))
    assert_one_warning(coordinator.CutoverCoordinator._predict_undo(None, CutoverOptions(), side), expected)


@pytest.mark.parametrize(
    ("second", "expected"),
    [
        (Outcome("3 Connection to b closed.", True), 5),
        (Outcome("unknown", True), None),
        (Outcome("'streams' is not a valid address", True), None),
        (Outcome("3 attempts failed"), None),
    ],
)
def test_streams_have_a_total_only_if_every_proxy_counts_them(monkeypatch, second, expected):
    monkeypatch.setattr(Proxies, "_send", lambda *_: {"a": Outcome("2", True), "b": second})
    assert Proxies("etcd-proxy", "a,b").count_streams() == expected


def test_repeated_samples_ask_a_silent_member_once(monkeypatch):
    monkeypatch.setattr(source_metrics, "list_members", lambda _: [])
    cluster = Mock(endpoints=["silent:2379"], http_get=Mock(return_value=None))
    clients = RemainingClients("the source", cluster, CutoverOptions())
    assert [clients.open_calls(), clients.open_calls()] == [None, None]
    cluster.http_get.assert_called_once()
