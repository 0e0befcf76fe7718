"""The result of a run does not depend on the history that earlier runs have left."""

from contextlib import closing

import pytest
from pyetcd.conformance.case_format.case_files import CASES
from pyetcd.conformance.cli import main

from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.client import TXN, ClusterClient
from pyetcd.remote_cluster.compaction import compact
from pyetcd.testing import EtcdProcess
from tests.upstream_tools import require_tool


@pytest.mark.all
def test_older_release_passes_after_the_revision_of_a_raw_request_is_reached_and_compacted(tmp_path):
    (tmp_path / "grpc").mkdir()
    first_step = (CASES / "grpc/number_overflow.txt").read_text().splitlines(keepends=True)[:5]
    (tmp_path / "grpc/number_overflow.txt").write_text("".join(first_step))  # A later step waits for a timeout.
    put = rpc.TxnRequest(success=[{"request_put": {"key": b"a"}}])
    with (
        EtcdProcess(command=[str(require_tool("etcd-3.6"))]) as etcd,
        closing(ClusterClient([etcd.endpoint])) as client,
    ):
        command = ["run", f"--endpoint={etcd.url}", "--own-release", "--allow-dirty", f"--cases={tmp_path}"]
        client.call_many(TXN, [put] * 1800, bytes)
        assert main(command) == 0
        compact(client, client.revision())
        assert main(command) == 0
