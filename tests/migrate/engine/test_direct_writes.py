"""Writes that clients make directly to the old cluster after a cutover are saved when replication overwrites them."""

from __future__ import annotations

import json
from base64 import b64decode

import pytest

from tests.migrate.migration_process import Mirror, run_subcommand
from tests.migrate.workload import Client, until


@pytest.fixture
def old(source, mirror):
    """Cut over with a fence that leaves the old cluster writable, and return a client of the old cluster."""
    client = Client(source.endpoint)
    client.put(b"key", b"original")
    revision = client.put(b"newer key", b"original")
    assert until(lambda: mirror.has(revision))
    assert run_subcommand("verify", mirror.data_dir)["passed"]
    run_subcommand("cutover", mirror.data_dir, "--fence", "nospace")
    replicate(mirror, b"first", b"1")
    return client


def replicate(mirror: Mirror, key: bytes, value: bytes | None) -> None:
    """Put or delete a key on the new member, and wait until the old cluster has the change."""
    puts, deletes = ({}, [key]) if value is None else ({key: value}, [])
    Client(mirror.endpoint).txn(puts, deletes)
    assert until(lambda: mirror.status()["reverse"]["lag_revisions"] == 0)


def saved(mirror: Mirror) -> list[tuple[bytes, bytes]]:
    path = mirror.data_dir / "migrate" / "replaced.jsonl"
    lines = map(json.loads, path.read_text().splitlines() if path.exists() else [])
    return [(b64decode(line["key"]), b64decode(line["value"])) for line in lines]


@pytest.mark.all
@pytest.mark.parametrize("value", [b"replicated", None], ids=["put", "delete"])
def test_value_written_by_a_client_of_the_old_cluster_is_saved_if_replication_changes_the_same_key(old, mirror, value):
    old.put(b"key", b"direct")
    replicate(mirror, b"key", value)
    assert saved(mirror) == [(b"key", b"direct")]


@pytest.mark.all
def test_writes_by_clients_of_the_old_cluster_are_saved_exactly_once_even_if_revisions_diverge(old, mirror):
    old.put(b"key", b"first direct")
    replicate(mirror, b"other", b"1")
    assert until(lambda: {kv.key: kv.value for kv in old.get_all().kvs}[b"key"] == b"original")
    assert not mirror.status()["reverse"]["lockstep"]
    old.put(b"key", b"second direct")
    replicate(mirror, b"other", b"2")
    replicate(mirror, b"key", b"replicated")
    replicate(mirror, b"key", b"replicated again")
    assert until(lambda: len(saved(mirror)) > 1)
    assert saved(mirror) == [(b"key", b"first direct"), (b"key", b"second direct")]


@pytest.mark.all
@pytest.mark.parametrize("direct_writes", [0, 1])
def test_reverse_replication_does_not_count_its_own_large_transaction_as_writes_by_other_clients(
    old, mirror, direct_writes
):
    if direct_writes:
        old.put(b"key", b"direct")
    Client(mirror.endpoint).txn({b"a": bytes(600_000), b"b": bytes(600_000)}, [])
    replicate(mirror, b"other", b"1")
    status = mirror.status()["reverse"]
    assert (status["lockstep"], status.get("foreign_writes", 0)) == (not direct_writes, direct_writes)
