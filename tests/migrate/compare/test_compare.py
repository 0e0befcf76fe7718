"""``pyetcd migrate compare`` and the comparison of two remote clusters."""

import json
import random
from contextlib import closing

import pytest
from pyetcd.migrate.compare import clusters, named_items
from pyetcd.migrate.compare.diff import Diff

from pyetcd.cli.migrate import compare as command
from pyetcd.cli.migrate.command import main
from pyetcd.pb import auth_pb2
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.client import ClusterClient
from pyetcd.remote_cluster.leases import GRANT
from pyetcd.testing import Etcd
from tests.migrate.auth_client import add_user, ask
from tests.migrate.workload import Client
from tests.servers import free_ports


class Pair:
    def __init__(self, endpoints, capsys):
        self.endpoints, self.capsys = endpoints, capsys
        self.source, self.target = self.both = list(map(Client, endpoints))

    def run(self, *options):
        status = main(["compare", "--from", self.endpoints[0], "--to", self.endpoints[1], *options])
        return status, "".join(self.capsys.readouterr())

    def result(self, *options):
        status, output = self.run("--json", *options)
        assert status in (0, 1), output
        result = json.loads(output)
        assert result["passed"] == (status == 0)
        return result


@pytest.fixture
def pair(capsys, monkeypatch):
    monkeypatch.setattr(named_items, "SETTLE_SECONDS", 0)
    with Etcd() as source, Etcd() as target:
        yield Pair([source.endpoint, target.endpoint], capsys)


def grant(client, lease, ttl=600):
    client.call(GRANT, rpc.LeaseGrantRequest(ID=lease, TTL=ttl), rpc.LeaseGrantResponse)


def test_revision_numbers_differ_only_with_the_revisions_option(pair):
    for client in (*pair.both, pair.target):
        client.put(b"a", b"1")
    assert pair.result()["passed"]
    assert pair.result("--revisions")["keys"]["different"] == 1


def test_differing_keys_are_named_up_to_the_limit_without_their_values(pair):
    pair.source.txn({b"changed": b"secret1", b"lost1": b"secret", b"lost2": b"secret"}, [])
    pair.target.txn({b"changed": b"secret2", b"stray": b"secret"}, [])
    status, output = pair.run("--limit=1")
    assert status == 1 and "secret" not in output + str(pair.result())
    assert "different: changed\n  missing from the target: lost1\n  only in the target: stray\n  and 1 more" in output


@pytest.mark.parametrize("prefixes", [(), (b"a", b"ab", b"a"), (b"\xff", b"\0", b"\xffa")])
def test_interrupted_comparison_counts_each_selected_key_once(pair, prefixes, monkeypatch):
    def interrupt(diff):
        raise InterruptedError

    monkeypatch.setattr(clusters, "PROGRESS_KEYS", 7)
    rng, contents = random.Random(1), []
    for client in pair.both:
        keys = {bytes(rng.choices(b"\0ab\xff", k=rng.randint(1, 3))): rng.choice([b"", b"1"]) for _ in range(120)}
        client.txn(keys, [])
        client.put(b"a later write", rng.randbytes(8))
        contents.append({key: value for key, value in keys.items() if key.startswith(prefixes or b"")})
    diff = Diff()
    with closing(ClusterClient(pair.endpoints[:1])) as source, closing(ClusterClient(pair.endpoints[1:])) as target:
        while not diff.done:
            with pytest.raises(InterruptedError):
                clusters.compare_keys(source, target, 2, 2, prefixes=prefixes, diff=diff, on_page=interrupt)
    assert diff.compared == len(contents[0] | contents[1])
    for kind, keys in named_items.find_differences(*contents).items():
        assert getattr(diff, kind) == len(keys) > 0


def test_comparison_continues_after_a_compaction(pair, monkeypatch):
    def compact_once(*_):
        if pair.target.revision() == 2:
            pair.target.compact(pair.target.txn({b"0": b""}, []))
        return True

    for client in pair.both:
        client.txn({b"%d" % n: b"" for n in range(50)}, [])
    monkeypatch.setattr(clusters, "_is_same", compact_once)
    result = pair.result()
    assert result["changed"] and (result["keys"]["compared"], result["target_revision"]) == (50, 3)


def test_prefix_limits_the_comparison_to_the_leases_of_its_keys(pair):
    for number, client in enumerate(pair.both):
        for key, lease, ttl in ((b"same", 1, 600), (b"ttl", 2, 600 + number), (b"id", 3 + number, 600)):
            grant(client, lease, ttl)
            client.put(key, b"", lease)
    result = pair.result()
    assert result["leases"] == {"equal": False, "compared": 3, "missing": [3], "extra": [4], "different": [2]}
    assert [each["key"] for each in result["keys"]["samples"]] == ["id"]
    assert pair.result("--prefix=same")["passed"] and not pair.result("--prefix=ttl")["passed"]


def test_different_users_roles_and_authentication_settings_are_reported(pair):
    for client in pair.both:
        add_user(client, "root", "pw")
        ask(client, "RoleAdd", rpc.AuthRoleAddRequest(name="app"))
    assert pair.result()["passed"]
    add_user(pair.source, "ann", "pw")
    permission = rpc.AuthRoleGrantPermissionRequest(name="app", perm=auth_pb2.Permission(key=b"a"))
    ask(pair.source, "RoleGrantPermission", permission)
    ask(pair.target, "UserGrantRole", rpc.AuthUserGrantRoleRequest(user="root", role="root"))
    ask(pair.target, "AuthEnable", rpc.AuthEnableRequest())
    status, output = pair.run("--user=root:pw")
    assert status == 2 and "--to-user" in output
    assert pair.result("--to-user=root:pw")["auth"]["differences"] == [
        "authentication is enabled only in the target",
        "the user 'ann' is missing from the target",
        "the user 'root' has different roles",
        "the role 'app' has different permissions",
    ]


@pytest.mark.parametrize("option", ["--to=127.0.0.1:{port}", "--cacert={path}/none", "--prefx=a"])
def test_exit_status_is_2_if_the_clusters_cannot_be_compared(pair, option, monkeypatch, tmp_path):
    monkeypatch.setattr(command, "CONNECT_SECONDS", 0)
    assert pair.run(option.format(port=next(free_ports), path=tmp_path))[0] == 2
