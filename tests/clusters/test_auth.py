"""Authentication in a cluster: a token is valid on every member immediately, and followers forward the caller."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from pyetcd.launch.certificates import Authority
from pyetcd.pb import rpc_pb2 as rpc
from tests.clusters.cluster import Cluster, eventually
from tests.clusters.raw_requests import OK, call
from tests.migrate.workload import Client
from tests.servers import etcdctl

pytestmark = pytest.mark.all

ROOT = "--user=root:word"


def enable(cluster: Cluster) -> None:
    for words in ("user add root:word", "user grant-role root root", "auth enable"):
        cluster.ask("a", *words.split())


@pytest.mark.parametrize("kinds", ["ooo", "ppp"])
def test_simple_token_is_valid_on_every_member(kinds: str, tmp_path: Path) -> None:
    with Cluster(kinds, tmp_path) as cluster:
        enable(cluster)
        endpoints = [member.endpoint for member in cluster.members.values()]
        for number in range(15):
            maker, *others = endpoints[number % 3 :] + endpoints[: number % 3]
            done, body = call(maker, "Auth/Authenticate", rpc.AuthenticateRequest(name="root", password="word"))
            assert done == OK, body
            token = (("token", rpc.AuthenticateResponse.FromString(body).token),)
            for endpoint in others:
                if kinds == "ooo":  # etcd waits only for the entry before the login, so let it catch up
                    token_of(endpoint)
                assert call(endpoint, "KV/Range", rpc.RangeRequest(key=b"key"), token)[0] == OK
        revisions = {
            json.loads(cluster.ask(name, "auth", "status", ROOT, "-w", "json"))["authRevision"] for name in "abc"
        }
        assert len(revisions) == 1


def signing(folder: Path) -> str:
    """Return an --auth-token flag with a JWT signing key that all members share."""
    pair = Authority(folder / "ca").issue("tokens")
    return f"--auth-token=jwt,sign-method=ES256,pub-key={pair.cert},priv-key={pair.key},ttl=10m"


def token_of(endpoint: str) -> tuple[tuple[str, str]]:
    done, body = call(endpoint, "Auth/Authenticate", rpc.AuthenticateRequest(name="root", password="word"))
    assert done == OK, body
    return (("token", rpc.AuthenticateResponse.FromString(body).token),)


@pytest.mark.parametrize("kinds", ["ooo", "opp"])
def test_jwt_is_valid_on_every_member_until_adding_a_user_changes_the_auth_revision(kinds: str, tmp_path: Path) -> None:
    """All members have the same key and store no tokens, so a restarted member also accepts the token."""
    with Cluster(kinds, tmp_path, [signing(tmp_path)]) as cluster:
        enable(cluster)
        endpoints = [member.endpoint for member in cluster.members.values()]

        def answers(token: tuple[tuple[str, str]]) -> set[tuple[str, str]]:
            """Return the distinct results of a read and a write on every member."""
            asked = [("KV/Range", rpc.RangeRequest(key=b"key")), ("KV/Put", rpc.PutRequest(key=b"key"))]
            done = [call(endpoint, method, request, token) for endpoint in endpoints for method, request in asked]
            return {(status, "" if status == OK else text) for status, text in done}

        def are_good(tokens: list[tuple[tuple[str, str]]]) -> bool:
            return all(answers(token) == {(OK, "")} for token in tokens)

        old = [token_of(endpoint) for endpoint in endpoints]
        eventually(lambda: are_good(old))  # a lagging member has an older auth revision
        cluster.members["c"].kill()
        cluster.start("c")
        for name in "ab":  # c may have been the leader, and only etcdctl repeats a read that a leader change aborts
            cluster.ask(name, "get", "key", ROOT)
        assert are_good(old)
        cluster.ask("a", "user", "add", "another:word", ROOT)
        refused = {("INVALID_ARGUMENT", "etcdserver: revision of auth store is old")}
        eventually(lambda: all(answers(token) == refused for token in old))
        new = [token_of(endpoint) for endpoint in endpoints]
        assert are_good(new)


@pytest.mark.parametrize("kinds", ["oo", "pp"])
def test_follower_forwards_learner_promotion_and_lease_renewal_when_auth_is_enabled(kinds: str, tmp_path: Path) -> None:
    with Cluster(kinds, tmp_path) as cluster:
        leader = cluster.leader()
        follower = next(name for name in cluster.members if name != leader)
        enable(cluster)
        lease = cluster.ask(follower, "lease", "grant", "100", ROOT).split()[1]
        assert "keepalived" in cluster.ask(follower, "lease", "keep-alive", "--once", lease, ROOT)
        endpoint = cluster.members[follower].endpoint
        url = "--peer-urls=http://127.0.0.1:1"
        eventually(lambda: etcdctl(endpoint, "member", "add", "new", "--learner", url, ROOT).returncode == 0)
        members = json.loads(cluster.ask(follower, "member", "list", ROOT, "-w", "json"))["members"]
        learner = next(member["ID"] for member in members if member.get("isLearner"))
        refused = etcdctl(endpoint, "member", "promote", f"{learner:x}", ROOT)
        assert b"can only promote a learner member which is in sync with leader" in refused.stderr


def test_token_is_valid_across_etcd_and_pyetcd_members(tmp_path: Path) -> None:
    """A simple token contains a Raft log index, so both implementations must use the same index."""
    with Cluster("op", tmp_path) as cluster:
        for words in ("user add root:word", "user grant-role root root", "auth enable"):
            cluster.ask("a", *words.split())
        clients = [Client(cluster.members[name].endpoint) for name in "ab"]
        for here, there in (clients, reversed(clients)):
            login = rpc.AuthenticateRequest(name="root", password="word")
            token = here.call("/etcdserverpb.Auth/Authenticate", login, rpc.AuthenticateResponse).token
            if there is clients[0]:  # etcd waits only for the entry before the token's index
                cluster.ask("a", "get", "key", ROOT)
            there.metadata = [("token", token)]
            assert there.put(b"key", b"value") > 1
