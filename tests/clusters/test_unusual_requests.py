"""No request stops a member or makes the members diverge, whichever implementation admits the request."""

from contextlib import suppress

import grpc
import pytest

from tests.clusters.cluster import Cluster, eventually
from tests.pb.unusual_encodings import large_requests, unusual_requests
from tests.variants import further


@pytest.mark.all
@pytest.mark.parametrize(("kinds", "is_large"), [further("ppp", True), ("opp", False), further("6pp", False)])
def test_members_agree_and_restart_after_requests_at_every_limit(kinds, is_large, tmp_path):
    requests = unusual_requests() | (large_requests() if is_large else {})
    with Cluster(kinds, tmp_path, ["--max-txn-ops=3000"]) as cluster:
        for name in "ab":
            with grpc.insecure_channel(cluster.members[name].endpoint) as channel:
                for method, body in requests.values():
                    with suppress(grpc.RpcError):
                        channel.unary_unary(f"/etcdserverpb.{method}")(body, timeout=60)
        assert eventually(cluster.in_step)
        cluster.members["c"].kill()
        cluster.start("c")
        assert eventually(lambda: cluster.is_done("c", "put", "after", "all"))
        assert eventually(cluster.in_step)
        assert cluster.ask("c", "get", "k", "--print-value-only") == cluster.ask("a", "get", "k", "--print-value-only")
        assert cluster.status("c")["header"]["revision"] > 30
