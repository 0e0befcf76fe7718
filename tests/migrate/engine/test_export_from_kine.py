"""An export remembers that its source is kine."""

import pytest

from pyetcd.remote_cluster.endpoint_selection import connect
from tests.migrate.engine.test_engine import QUICK, contents
from tests.migrate.engine.test_replication_loops import Running
from tests.migrate.methods.mirror.test_kine import Kine, create
from tests.migrate.migration_process import upstream_server
from tests.migrate.workload import Client, until


@pytest.mark.all
def test_export_that_resumes_without_first_contacting_kine_replicates_new_keys(tmp_path):
    with Kine(tmp_path / "kine") as kine, upstream_server(tmp_path / "etcd", *QUICK) as target:
        there, first = Client(target.endpoint), Running(kine, target)
        create(kine.endpoint, b"/registry/a")
        connect(first.clients[0])
        with first:
            assert until(lambda: first.export.position)
        with Running(kine, target) as resumed:
            create(kine.endpoint, b"/registry/b")
            assert until(lambda: b"/registry/b" in contents(there))
            assert resumed.clients[0].is_kine
        assert list(contents(there)) == [b"/registry/a", b"/registry/b", b"/registry/health"]
