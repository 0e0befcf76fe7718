"""The checks of a member that joins a running cluster (docs/protocol/membership.md#joining)."""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import Any

import pytest

from pyetcd.consensus.rafthttp.http_client import HTTPResponse
from pyetcd.consensus.rafthttp.peer_client import PeerClient
from pyetcd.errors import ConfigError
from pyetcd.operations.config.command_line import parse_command_line
from pyetcd.operations.config.config import Config
from pyetcd.operations.config.load import load_config
from pyetcd.operations.logs.logger import Logger, LogOutput
from pyetcd.server.joining.discovery import with_discovered_cluster
from pyetcd.server.joining.existing_cluster import JoinInfo, fetch_join_info

URL_A, URL_B = "http://127.0.0.1:1", "http://127.0.0.1:2"
A = {"id": 1, "peerURLs": [URL_A], "name": "another name", "clientURLs": ["http://127.0.0.1:3"]}
B = {"id": 2, "peerURLs": [URL_B]}
INCOMPATIBLE = "incompatible with current running cluster"
Join = Callable[..., JoinInfo]


def configured(*flags: str) -> Config:
    usual = ["--name=b", f"--initial-advertise-peer-urls={URL_B}", "--initial-cluster-state=existing"]
    return load_config(["test"], parse_command_line([*usual, *flags]), {}, Logger(LogOutput([])))[0]


@pytest.fixture
def join(monkeypatch: pytest.MonkeyPatch) -> Join:
    """Join as member b.  ``responses`` replaces responses of the other member, and None makes a request fail."""

    def join(responses: dict[str, Any], *flags: str) -> JoinInfo:
        usual = {"/members": [A, B], "/version": {"etcdcluster": "3.7.0"}, "/downgrade/enabled": False}

        async def request(_client, _method, _urls, path, *_):
            if (response := (usual | responses)[path]) is None:
                raise ConnectionRefusedError
            return HTTPResponse(200, {"x-etcd-cluster-id": "1f"}, json.dumps(response).encode())

        monkeypatch.setattr(PeerClient, "request", request)
        return fetch_join_info(configured(f"--initial-cluster=a={URL_A},b={URL_B}", *flags))

    return join


def test_joining_member_gets_its_member_id_and_cluster_id_from_the_running_cluster(join: Join) -> None:
    assert join({})[:2] == (2, 0x1F)


@pytest.mark.parametrize(
    ("responses", "flags", "error"),
    [
        ({}, ["--name=c"], 'couldn\'t find local name "c"'),
        ({"/members": None}, [], "cannot fetch cluster info from peer urls"),
        ({"/members": [A]}, [], "error validating peerURLs: member count is unequal"),
        ({"/members": [A, B | {"peerURLs": ["http://127.0.0.1:9"]}]}, [], r"no match found for existing member \(2,"),
        ({"/members": [A, B | {"clientURLs": ["http://127.0.0.1:4"]}]}, [], "member 2 has already been bootstrapped"),
        ({"/members": [A, B | {"isLearner": True}]}, ["--max-learners=0"], "too many learner members in cluster"),
        ({"/version": None}, [], INCOMPATIBLE),
        ({"/version": {"etcdcluster": "3.8.0"}}, [], INCOMPATIBLE),
        ({"/version": {"etcdcluster": "2.3.0"}}, [], INCOMPATIBLE),
        ({"/downgrade/enabled": True}, [], INCOMPATIBLE),
    ],
)
def test_joining_fails_with_an_explanation_if_the_member_configuration_does_not_match_the_cluster(
    join: Join, responses: dict[str, Any], flags: list[str], error: str
) -> None:
    with pytest.raises(ConfigError, match=error):
        join(responses, *flags)


def test_learner_can_join_when_it_fills_the_last_learner_slot(join: Join) -> None:
    assert join({"/members": [A, B | {"isLearner": True}]}).own_id == 2


def test_member_one_minor_version_older_than_the_cluster_can_join_during_a_downgrade(join: Join) -> None:
    assert join({"/version": {"etcdcluster": "3.8.0"}, "/downgrade/enabled": True}).own_id == 2


def test_discovery_flags_are_rejected_when_joining_an_existing_cluster() -> None:
    config = configured("--discovery-token=t", "--discovery-endpoints=http://127.0.0.1:1")
    with pytest.raises(ConfigError, match="discovery URL should not be set when joining existing initial cluster"):
        with_discovered_cluster(config, Logger(LogOutput([])))
