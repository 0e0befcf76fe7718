"""The checks for wrong old imports do not harm other members."""

from contextlib import closing

import pytest
from pyetcd.migrate.methods.replace import membership

from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.client import AccessSettings
from pyetcd.server.datadir.membership_repair import record_dispute
from pyetcd.server.datadir.origin import CREATED, RECORD
from pyetcd.server.voters.disagreement import POSSIBLE_DISPUTE
from tests.clusters.cluster import Cluster, eventually
from tests.clusters.raw_requests import get
from tests.histories.cluster import AgedCluster, patiently
from tests.servers import free_ports
from tests.upstream_tools import require_raft_extension

pytestmark = pytest.mark.all


@pytest.fixture(autouse=True)
def raft_extension():
    require_raft_extension()


def test_voter_ignores_an_updated_etcd_learner_and_only_warns_if_its_own_origin_is_unknown(tmp_path):
    def restart():
        voter.stop()
        cluster.launch("m0", "--compat-release=3.6", release="pyetcd")
        assert cluster.serves("m0")

    with AgedCluster("3.6.0", tmp_path) as cluster:
        voter = cluster.members["m0"]
        restart()
        url = cluster.peer_url(cluster.add_learner())
        id = cluster.listed()[url].ID
        cluster.ask("Cluster/MemberUpdate", rpc.MemberUpdateRequest(ID=id, peerURLs=[url]))
        eventually(lambda: "isLearner" not in get(url.removeprefix("http://"), "/members")[1])
        record_dispute(voter.data_dir / "member", [id])
        restart()
        (voter.data_dir / "member" / CREATED).unlink()
        restart()
        eventually(lambda: POSSIBLE_DISPUTE in voter.log_text(voter.log_start))
        cluster.write(1)
        assert voter.log_text().count(POSSIBLE_DISPUTE) == 1


@pytest.mark.parametrize("is_old_import", [False, True])
def test_etcd_learner_that_restarts_before_its_first_snapshot_joins(tmp_path, is_old_import):
    with Cluster("p", tmp_path) as cluster:
        if is_old_import:
            (cluster.members["a"].data_dir / "member" / RECORD).write_text('{"consistent-index": 1}')
            cluster.restart("a")
        cluster.ask("a", "put", "key", "value")
        cluster.announce("b", "o", learner=True)
        learner, wrong = cluster.members["b"], f"127.0.0.1:{next(free_ports)}"
        learner.flags += (f"--listen-peer-urls=http://{wrong}",)
        learner.launch()
        patiently(lambda: get(wrong, "/version"))
        learner.kill()
        learner.flags = learner.flags[:-1]
        cluster.start("b")
        assert cluster.ask("b", "get", "key", "--consistency=s") == "key\nvalue"


@pytest.mark.parametrize("max_learners", [1, 2])
def test_replacement_sees_that_a_learner_has_rejected_an_old_addition(tmp_path, monkeypatch, max_learners):
    def differences():
        view = client.poll()
        (learner,) = (each for each in view.members if each.is_learner)
        with monkeypatch.context() as patch:  # The peer port can require another certificate.
            patch.setattr(membership, "listed_members", lambda *_: {})
            from_metrics = client.compare_learner(view, learner)
        return [client.compare_learner(view, learner), from_metrics]

    flags = "--max-learners=2", "--strict-reconfig-check=false"
    with Cluster("6", tmp_path, flags, election_ms=1000) as cluster:
        for name in "bc":
            cluster.add(name, "6", learner=True)
        for name in "bc":
            cluster.promote(name)
        cluster.flags += (f"--max-learners={max_learners}", "--compat-release=3.6")
        cluster.add("d", "p", learner=True)
        with closing(membership.MembershipClient([cluster.members["a"].endpoint], AccessSettings())) as client:
            if max_learners == 1:
                assert all(cluster.id_of("c") in each for each in differences())
            else:
                assert differences() == ["", ""]
