"""Writes to a mirror are forwarded to the source before the cutover and applied locally after it. None fails."""

from __future__ import annotations

import subprocess
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import grpc
import pytest
from pyetcd.migrate.engine.leases import LONG_TTL

from pyetcd.pb import rpc_pb2 as rpc
from tests.migrate.migration_process import Mirror, run_subcommand
from tests.migrate.workload import KV, Client, Watcher, Writer, until
from tests.servers import Server
from tests.upstream_tools import require_tool

pytestmark = pytest.mark.all


@pytest.fixture
def mirror(source: Server, tmp_path: Path) -> Iterator[Mirror]:
    """Return a mirror that forwards writes to the source."""
    member = Mirror([source.endpoint], tmp_path / "mirror", "--forward-writes")
    member.start()
    yield member
    member.kill()


def test_forwarded_writes_never_fail_during_cutover_and_rollback(source: Server, mirror: Mirror) -> None:
    there, here = Client(source.endpoint), Client(mirror.endpoint)
    revision = here.put(b"a", b"1")
    assert here.get_all().kvs[0].value == b"1"  # read your writes
    assert there.get_all().kvs == here.get_all().kvs
    lease = here.grant(500)
    assert here.renew(lease).TTL == 500
    # Use a long TTL. A lease that expires in the old cluster would end lockstep and force a restart of the mirror.
    # The TTL stays below LONG_TTL, so that the rollback renews the leases during its write pause.
    writers = [Writer(f"w{n}", mirror.endpoint, seed=n, ttl=LONG_TTL - 1) for n in range(3)]
    watcher = Watcher(mirror.endpoint, revision)
    for thread in (*writers, watcher):
        thread.start()
    assert run_subcommand("verify", mirror.data_dir)["passed"]
    report = run_subcommand("cutover", mirror.data_dir, "--fence", "none")
    assert until(lambda: here.revision() > report["revision"] + 100)
    mirror.await_low_reverse_lag(writers)
    back = run_subcommand("rollback", mirror.data_dir)
    assert until(lambda: there.revision() > back["revision"] + 100)
    for writer in writers:
        writer.finish()
    assert [writer.refused for writer in writers] == [0, 0, 0]
    last = there.revision()
    answer = there.get_all(last)
    assert [writer.lost(answer) for writer in writers] == [[], [], []]
    assert until(lambda: mirror.has(last))
    assert here.get_all(last).kvs == answer.kvs
    if back["lockstep"]:
        revisions = [event[0] for event in watcher.finish(last)]
        assert not watcher.problem
        assert sorted(set(revisions)) == list(range(revision, last + 1))


def test_forwarded_writes_all_succeed_and_none_are_lost_during_a_cutover(
    mirror: Mirror,
) -> None:
    """The cutover enables auth on the source to block other writes.

    The fence does not block the forwarded writes, because the migration logs in as root.
    """
    writers = [Writer(f"w{n}", mirror.endpoint, seed=n, ttl=600) for n in range(3)]
    for writer in writers:
        writer.start()
    assert run_subcommand("verify", mirror.data_dir)["passed"]
    revision = run_subcommand("cutover", mirror.data_dir)["revision"]
    here = Client(mirror.endpoint)
    assert until(lambda: here.revision() > revision + 30)
    for writer in writers:
        writer.finish()
    assert [(writer.refused, writer.lost(here.get_all())) for writer in writers] == [(0, [])] * 3


def test_read_from_the_migration_target_sees_every_write_acknowledged_by_the_source_cluster(
    source: Server, mirror: Mirror
) -> None:
    """This also holds for reads at a revision, even though the mirror lags behind the source."""
    there, here = Client(source.endpoint), Client(mirror.endpoint)
    there.put(b"k", b"forwarding begins once the source is followed")
    assert until(lambda: here.renew(here.grant(60)).TTL == 60)
    for n in range(200):
        revision = there.put(b"k", b"%d" % n)
        request = rpc.RangeRequest(key=b"k")
        assert here.call(KV + "Range", request, rpc.RangeResponse).kvs[0].value == b"%d" % n
        revision = there.put(b"k", b"again")
        assert here.get_all(revision).kvs[0].mod_revision == revision
        revision = there.put(b"k", b"and again")
        only_reads = rpc.TxnRequest(success=[rpc.RequestOp(request_range=request)])
        answer = here.call(KV + "Txn", only_reads, rpc.TxnResponse)
        assert answer.responses[0].response_range.kvs[0].mod_revision == revision
    source.kill()
    with pytest.raises(grpc.RpcError):  # a linearizable read needs the source
        here.call(KV + "Range", request, rpc.RangeResponse, 1.0)
    request.serializable = True
    assert here.call(KV + "Range", request, rpc.RangeResponse).kvs[0].value == b"and again"


LIFE = 42
"""The lease TTL in seconds. Renewals are a third of the TTL apart, so a renewal can be two thirds of the TTL late."""


def await_renewal(lease: int, *clients: Client, meanwhile=lambda: None) -> None:
    """Wait until the lease's remaining TTL has risen on each client's server. Fail if the lease expires first."""
    previous = dict.fromkeys(clients, LIFE)
    while previous:
        meanwhile()
        for client in list(previous):
            remaining = client.time_to_live(lease).TTL
            assert remaining > 0, f"the lease was not renewed at {client.endpoint}"
            if remaining <= previous.pop(client):
                previous[client] = remaining
        time.sleep(0.2)


def test_renewed_lease_survives_cutover_and_rollback(source: Server, mirror: Mirror) -> None:
    """The Go client keeps one renewal stream, which was opened while renewals were forwarded to the source."""
    there, here = Client(source.endpoint), Client(mirror.endpoint)
    lease = here.grant(LIFE)
    here.put(b"held", b"1", lease)
    command = [str(require_tool("etcdctl")), f"--endpoints={mirror.endpoint}", "lease", "keep-alive", f"{lease:x}"]
    keeper = subprocess.Popen([*command, "--dial-timeout=60s"], stdout=subprocess.PIPE)
    try:
        assert keeper.stdout is not None and b"keepalived" in keeper.stdout.readline()
        assert run_subcommand("verify", mirror.data_dir)["passed"]
        run_subcommand("cutover", mirror.data_dir, "--fence", "none")
        await_renewal(lease, here, there)
        assert b"held" in {each.key for each in here.get_all().kvs}

        run_subcommand("rollback", mirror.data_dir)
        # The mirror must leave expiry to the source again. The two sides also agree if a late renewal ends this lease.
        short = there.put_expiring(b"short", b"1", ttl=3)
        await_renewal(lease, there, meanwhile=lambda: there.renew(short))
        answer = there.get_all()
        assert b"held" in {each.key for each in answer.kvs}
        assert here.get_all(answer.header.revision).kvs == answer.kvs
    finally:
        keeper.kill()
        keeper.communicate()


def test_lease_granted_just_before_a_rollback_still_exists_after_the_rollback(source: Server, mirror: Mirror) -> None:
    """The first key of the lease is written only after the old cluster accepts writes again."""
    here, granted, over = Client(mirror.endpoint), list[int](), threading.Event()

    def grant() -> None:
        while not over.is_set():
            granted.append(here.grant(600))

    assert run_subcommand("verify", mirror.data_dir)["passed"]
    run_subcommand("cutover", mirror.data_dir, "--fence", "none")
    with ThreadPoolExecutor() as beside:
        granting = beside.submit(grant)
        try:
            run_subcommand("rollback", mirror.data_dir)
        finally:
            over.set()  # otherwise a failed test would wait for the thread forever
        granting.result()
    there = Client(source.endpoint)
    assert [lease for lease in granted if there.time_to_live(lease).TTL < 0] == []


def test_revisions_stay_identical_on_both_clusters_when_leases_expire_during_cutover(
    source: Server, mirror: Mirror
) -> None:
    """Some leases are always in their last second, like those of Kubernetes events."""
    over = threading.Event()

    def come_and_go(ttl: int) -> None:
        client, number = Client(mirror.endpoint), 0
        while not over.wait(0.2):
            number += 1
            client.put(b"/%d/%d" % (ttl, number), b"1", client.grant(ttl))

    with ThreadPoolExecutor() as beside:
        coming = [beside.submit(come_and_go, ttl) for ttl in (9, 11, 13)]
        try:
            assert until(lambda: some_have_ended(Client(mirror.endpoint).get_all()))
            assert run_subcommand("verify", mirror.data_dir)["passed"]
            for _ in range(2):
                switched = run_subcommand("cutover", mirror.data_dir, "--fence", "none")["revision"]
                assert until(lambda last=switched: Client(mirror.endpoint).revision() > last + 50)
                assert run_subcommand("rollback", mirror.data_dir)["lockstep"]
        finally:
            over.set()
        for each in coming:
            each.result()


def some_have_ended(answer: rpc.RangeResponse) -> bool:
    """Return whether any key has expired. Each key was written once, in its own revision."""
    return answer.count < answer.header.revision - 1


def test_write_during_migration_startup_succeeds_if_write_forwarding_is_enabled(source: Server, tmp_path: Path) -> None:
    """The mirror opens its ports shortly before the migration knows where to send writes."""
    mirror = Mirror([source.endpoint], tmp_path / "mirror", "--forward-writes")
    try:
        for _ in range(4):
            with ThreadPoolExecutor() as beside:
                first = beside.submit(first_answer, mirror.endpoint)
                mirror.start()
                assert first.result() is None
            mirror.kill()
    finally:
        mirror.kill()


def first_answer(endpoint: str) -> grpc.StatusCode | None:
    """Retry a write until the server is reachable. Return its error code, or None if the write succeeded."""
    while True:
        client = Client(endpoint)
        try:
            client.put(b"k", b"v")
        except grpc.RpcError as error:
            if error.code() is not grpc.StatusCode.UNAVAILABLE:
                return error.code()
        else:
            return None
        finally:
            client.channel.close()
