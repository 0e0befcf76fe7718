"""A migration restarts itself after its member's WAL has failed for lack of space, as an ordinary server does."""

import errno
import subprocess
from contextlib import suppress

import grpc
import pytest

from tests.clusters.raw_requests import get
from tests.migrate.migration_process import Mirror, run_subcommand
from tests.migrate.workload import Client, until
from tests.repository.source_files import ROOT

pytestmark = pytest.mark.all
RESTARTING = "restarting the server"


@pytest.fixture
def exceeded(tmp_path):
    """While this file exists, the mirror cannot write to its data directory."""
    return tmp_path / "exceeded"


@pytest.fixture
def mirror(source, exceeded, tmp_path):
    library = tmp_path / "quota.so"
    subprocess.run(["cc", "-shared", "-fPIC", "-o", library, ROOT / "tests/e2e/exceeded_quota.c"], check=True)
    Client(source.endpoint).put(b"before", b"1")
    server = Mirror([source.endpoint], tmp_path / "mirror")
    server.environment |= {
        "LD_PRELOAD": str(library),
        "QUOTA_FLAG": str(exceeded),
        "QUOTA_PREFIX": f"{server.data_dir}/",
        "QUOTA_ALLOCATION_ERRNO": str(errno.EDQUOT),
    }
    with server:
        yield server


def try_put(server):
    with suppress(grpc.RpcError), Client(server.endpoint) as client:
        return client.put(b"k", b"1")
    return 0


def cut_over(mirror):
    run_subcommand("verify", mirror.data_dir)
    run_subcommand("cutover", mirror.data_dir)


def test_following_mirror_restarts_only_when_it_has_space_again(source, mirror, exceeded):
    exceeded.touch()
    revision = try_put(source)
    assert until(lambda: "a disk write failed" in mirror.log_text(), 30)
    assert Client(mirror.endpoint).get_all().kvs and RESTARTING not in mirror.log_text()
    exceeded.unlink()
    assert until(lambda: mirror.has(revision), 30)
    assert mirror.log_text().count(RESTARTING) == 1 and mirror.process.poll() is None
    assert run_subcommand("verify", mirror.data_dir)["passed"]


def test_primary_mirror_restarts_and_can_still_roll_back(source, mirror, exceeded):
    cut_over(mirror)
    acknowledged = try_put(mirror)
    exceeded.touch()
    assert acknowledged and not try_put(mirror)
    exceeded.unlink()
    assert until(lambda: try_put(mirror) > acknowledged, 30)
    assert mirror.log_text().count(RESTARTING) == 1 and mirror.process.poll() is None
    assert run_subcommand("rollback", mirror.data_dir)["lockstep"]
    assert Client(source.endpoint).revision() > acknowledged


def test_member_of_a_completed_migration_keeps_serving_reads(mirror, exceeded):
    """A restart would end the process, because 'migrate start' rejects a completed migration."""
    cut_over(mirror)
    run_subcommand("stop", mirror.data_dir, "--complete")
    acknowledged = try_put(mirror)
    exceeded.touch()
    assert not try_put(mirror)
    exceeded.unlink()
    assert until(lambda: get(mirror.endpoint, "/livez")[0] == 503, 30)
    assert Client(mirror.endpoint).revision() == acknowledged and RESTARTING not in mirror.log_text()
