"""The latest patch release of etcd 3.7 passes the conformance cases, and works in a cluster with pyetcd."""

import pytest
from pyetcd.conformance.cli import main

from tests.clusters.cluster import RELEASES, eventually
from tests.clusters.mixed import PYETCD, MixedCluster, snapshot
from tests.upstream_tools import require_tool

pytestmark = pytest.mark.all
LATEST = "etcd-3.7.5"


def test_latest_patch_release_passes_the_cases_that_read_its_version():
    assert main(["run", f"--server={require_tool(LATEST)}", "--only=traps/27_one_port", "--only=kv/quota"]) == 0


def test_latest_patch_release_catches_up_from_a_pyetcd_snapshot(tmp_path, monkeypatch):
    monkeypatch.setitem(RELEASES, "o", (str(require_tool(LATEST)),))
    with MixedCluster("3.7", PYETCD, tmp_path) as cluster:
        cluster.lead()
        snapshot(cluster)
        assert eventually(cluster.in_step)
        assert cluster.status(cluster.behind)["version"] == "3.7.5"
