"""A migration recovers in each of its states when a real file system is temporarily full."""

from __future__ import annotations

import urllib.request
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from pyetcd.pb import rpc_pb2 as rpc
from tests.migrate.migration_process import Mirror, run_subcommand
from tests.migrate.proxy import Proxy
from tests.migrate.small_disk import SmallDisk
from tests.migrate.workload import Client, until
from tests.servers import Server, free_ports


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[SmallDisk]:
    disk = SmallDisk(tmp_path / "small", 200)
    yield disk
    disk.close()


@pytest.fixture
def source(source: Server) -> Server:
    Client(source.endpoint).txn({b"/base/%d" % n: b"x" for n in range(100)}, [])
    return source


@pytest.fixture
def network(source: Server) -> Iterator[Proxy]:
    with closing(Proxy(source.endpoint)) as proxy:
        yield proxy


@pytest.fixture
def mirror(network: Proxy, disk: SmallDisk) -> Iterator[Mirror]:
    port = next(free_ports)
    server = Mirror([network.endpoint], disk.path, f"--ui=:{port}")
    server.metrics = f"http://127.0.0.1:{port}/metrics"  # type: ignore[attr-defined]
    server.start()
    yield server
    server.kill()


def standing(mirror: Mirror) -> dict[str, str]:
    """Return the error of each stalled component, by component name."""
    return {each["what"]: each["why"] for each in mirror.status().get("stands_still", ())}


def metrics(mirror: Mirror) -> str:
    with urllib.request.urlopen(mirror.metrics, timeout=60) as answer:  # type: ignore[attr-defined]
        return str(answer.read().decode())


def add_user(client: Client, name: str) -> None:
    client.call("/etcdserverpb.Auth/UserAdd", rpc.AuthUserAddRequest(name=name, password="p"), rpc.AuthUserAddResponse)


def is_full(problem: dict[str, Any], name: str) -> bool:
    return problem["exit_status"] == 1 and "No space left on device" in problem["stderr"] and name in problem["stderr"]


@pytest.mark.all  # test_lifecycle.py also covers a full disk in these states
def test_migration_recovers_from_a_full_disk_before_and_after_the_cutover(
    source: Server, mirror: Mirror, disk: SmallDisk
) -> None:
    there, here = Client(source.endpoint), Client(mirror.endpoint)

    disk.fill()  # state following: work that needs no new file continues
    add_user(there, "somebody")
    revision = there.put(b"k", b"while it is full")
    assert until(lambda: mirror.has(revision))
    assert until(lambda: "auth.part" in standing(mirror).get("users and roles of the source", ""))
    assert 'pyetcd_migrate_standstill_seconds{part="users and roles of the source"}' in metrics(mirror)
    disk.free()
    assert until(lambda: not standing(mirror))
    assert "pyetcd_migrate_standstill_seconds{" not in metrics(mirror)

    disk.fill()
    assert run_subcommand("verify", mirror.data_dir)["passed"]
    assert "verify.json" in standing(mirror)["saving the verification result"]
    refused = run_subcommand("cutover", mirror.data_dir, check=False)
    assert is_full(refused, "state.json"), refused
    revision = there.put(b"k", b"not switched")
    assert until(lambda: mirror.has(revision))
    disk.free()
    assert until(lambda: not standing(mirror)) and mirror.status()["state"] == "following"
    run_subcommand("cutover", mirror.data_dir)

    disk.fill()  # state reversing: the position can be recovered from the old cluster
    here.put(b"k", b"switched")
    assert until(lambda: "state.json" in standing(mirror).get("saving the state file", ""))
    here.put(b"k", b"switched, again")
    assert until(lambda: mirror.status()["reverse"]["lag_revisions"] == 0)
    assert mirror.status()["reverse"]["lockstep"]
    refused = run_subcommand("rollback", mirror.data_dir, check=False)
    assert is_full(refused, "state.json") and "undone" not in refused["stderr"], refused
    refused = run_subcommand("stop", mirror.data_dir, "--complete", check=False)
    assert is_full(refused, "state.json"), refused
    last = here.put(b"k", b"not rolled back")
    assert until(lambda: mirror.status()["reverse"]["position"] == last)
    disk.free()
    assert until(lambda: not standing(mirror)) and mirror.status()["state"] == "reversing"
    assert run_subcommand("rollback", mirror.data_dir)["lockstep"]
    revision = there.put(b"k", b"rolled back")
    assert until(lambda: mirror.has(revision))


@pytest.mark.all
def test_migration_waits_for_free_disk_space_if_it_must_copy_the_source_cluster_again(
    source: Server, network: Proxy, mirror: Mirror, disk: SmallDisk
) -> None:
    """The source compacts revisions that the mirror lacks while the mirror's disk is full."""
    client = Client(source.endpoint)
    network.cut()
    client.put(b"k", b"1")
    client.compact(client.put(b"k", b"2"))
    disk.fill()
    network.mend()
    assert until(lambda: "No space left" in standing(mirror).get("copying the source again", ""))
    assert Client(mirror.endpoint).get_all().kvs  # the mirror keeps serving its old data
    disk.free()
    revision = client.put(b"k", b"3")
    assert until(lambda: mirror.has(revision))


@pytest.mark.all
def test_replication_resumes_without_a_restart_after_a_failed_database_write(
    source: Server, mirror: Mirror, disk: SmallDisk
) -> None:
    client = Client(source.endpoint)
    disk.fill()
    for n in range(80):  # The first checkpoint fails before the WAL needs another segment.
        client.put(b"large%d" % (n % 4), bytes(1 << 20))
    assert until(lambda: "the mirror" in standing(mirror))
    disk.free()
    revision = client.put(b"k", b"1")
    assert until(lambda: mirror.has(revision))
    assert until(lambda: not standing(mirror))
    assert run_subcommand("verify", mirror.data_dir)["passed"]
    assert "restarting the server" not in mirror.log_text()
