"""Recovering keys to a running server."""

import json
from contextlib import closing

import pytest
from pyetcd.backup.partial_recovery.recover_keys import KeyRecovery

from pyetcd.cli.backup.command import build_parser
from pyetcd.cli.backup.partial_recovery import recover
from pyetcd.cli.backup.partial_recovery_flags import usage_problem
from pyetcd.cli.main import main
from pyetcd.pb.kv_pb2 import KeyValue
from pyetcd.remote_cluster.client import ClusterClient
from pyetcd.testing import Etcd
from tests.backup.recorded import Recording, Source
from tests.migrate.workload import Client


@pytest.fixture
def server():
    with Etcd() as running:
        yield running


@pytest.fixture
def target(server):
    with closing(ClusterClient([server.endpoint])) as client:
        yield client


def stored(client):
    return {kv.key: kv.value for kv in client.get_all().kvs}


@pytest.mark.parametrize(
    ("flags", "actions", "expected"),
    [
        (["--dry-run"], ["skip", "create", "unchanged"], {b"/a/changed": b"new"}),
        ([], ["skip", "create", "unchanged"], {b"/a/changed": b"new", b"/a/deleted": b"1"}),
        (["--overwrite"], ["overwrite", "create", "unchanged"], {b"/a/changed": b"1", b"/a/deleted": b"1"}),
    ],
)
def test_recovery_creates_missing_keys_but_needs_the_overwrite_flag_to_replace_changed_keys(
    server, tmp_path, capsys, flags, actions, expected
):
    recording, client = Recording(Source(), tmp_path / "archive"), Client(server.endpoint)
    recording.second(*((key, b"1") for key in (b"/a/changed", b"/a/deleted", b"/a/same", b"/a/earlier", b"/b")))
    recording.second((b"/a/earlier", None))
    recording.second((b"/a/deleted", None))
    untouched = {b"/a/same": b"1", b"/a/later": b"2"}
    client.txn({b"/a/changed": b"new", **untouched}, [])
    argv = ["recover", str(tmp_path / "archive"), "--revision=3", "--prefix=/a/", f"--to={server.endpoint}", "--json"]
    assert recover(build_parser().parse_args([*argv, *flags])) == 0
    assert [each["action"] for each in json.loads(capsys.readouterr().out)["items"]] == actions
    assert stored(client) == expected | untouched


def test_keys_of_kubernetes_objects_are_written_only_if_the_api_server_is_stopped(server, tmp_path):
    """Other data under /registry/, and manifests that another program has stored, are ordinary keys."""
    manifest = json.dumps({"apiVersion": "v1", "kind": "Any", "metadata": {}}).encode()
    objects = dict.fromkeys([b"/registry/secrets/a/b", b"/own/secrets/a/b", b"/own/namespaces/kube-system"], manifest)
    others = {b"/registry/services/web": b"10.0.0.1", b"/manifests/a": manifest}
    Recording(Source(), tmp_path / "archive").second(*(objects | others).items())

    def run(*flags):
        return main(["backup", "recover", str(tmp_path / "archive"), "--at=latest", f"--to={server.endpoint}", *flags])

    assert [run(f"--prefix={each}") for each in ("", "/registry/", "/own/secrets/")] == [1, 1, 1]
    assert [run(f"--prefix={each}") for each in ("/registry/services/", "/manifests/")] == [0, 0]
    assert stored(Client(server.endpoint)) == others
    assert run("--prefix=", "--api-server-stopped") == 0 and stored(Client(server.endpoint)) == objects | others


def test_recovery_does_not_overwrite_a_value_that_another_client_writes_concurrently(server, target, monkeypatch):
    client, read = Client(server.endpoint), target.range
    monkeypatch.setattr(target, "range", lambda request: (read(request), client.put(b"key", b"concurrent"))[0])
    (outcome,) = KeyRecovery(target, {}, overwrite=True).run([KeyValue(key=b"key", value=b"old")])
    assert (outcome.action, stored(client)) == ("fail", {b"key": b"concurrent"})


@pytest.mark.parametrize(("leased_keys", "ttls"), [("skip", []), ("permanent", [0, 0]), ("new-lease", [900, 900])])
def test_leased_keys_option_decides_how_a_key_with_an_expired_lease_is_recovered(server, target, leased_keys, ttls):
    """A key whose lease still exists keeps that lease."""
    client = Client(server.endpoint)
    existing = client.grant(600)
    keys = [KeyValue(key=b"a", lease=existing), KeyValue(key=b"b", lease=5), KeyValue(key=b"c", lease=5)]
    assert all("lease" in each.detail for each in KeyRecovery(target, {5: 900}, leased_keys=leased_keys).run(keys))
    first, *others = client.get_all().kvs
    assert first.lease == existing
    assert [client.time_to_live(kv.lease).grantedTTL for kv in others] == ttls
    assert len({kv.lease for kv in others}) <= 1


@pytest.mark.parametrize("size", [1_700_000, 3_000_000])
def test_recovery_continues_after_it_fails_to_write_an_oversized_value(target, size):
    keys = [KeyValue(key=b"a", value=bytes(size)), KeyValue(key=b"b")]
    assert [each.action for each in KeyRecovery(target, {}).run(keys)] == ["fail", "create"]


@pytest.mark.parametrize(
    ("flags", "expected"),
    [
        ("", "pass --to with --prefix or --exact-key"),
        ("--prefix=/a", "pass --to with --prefix or --exact-key"),
        ("--prefix=/a --namespace=shop", "use only one of them"),
        ("--prefix= --exact-key=/a --to=url", "use only one of them"),
        ("--exact-key= --to=url", "pass --to with --prefix or --exact-key"),
        ("--namespace=shop", "requires --kubeconfig"),
        ("--kubeconfig=file", "requires --namespace or --kind"),
        ("--kubeconfig=file --namespace=shop --name=web", "--name requires --kind"),
    ],
)
def test_incomplete_or_conflicting_recover_options_produce_an_explanatory_usage_error(flags, expected):
    assert expected in usage_problem(build_parser().parse_args(["recover", "archive", "--at=latest", *flags.split()]))
