"""The early election after SIGKILL of the leader causes no error that etcd's later election would not cause."""

import json
import signal
import time
from pathlib import Path

import pytest
from pyetcd.compat.kubernetes.api_client import Api
from pyetcd.compat.kubernetes.write_checks import config_map, config_maps_path

from pyetcd.launch.kube_apiserver import KubeAPIServer
from tests.backup.programs import from_conda
from tests.clusters.cluster import ETCD_ELECTION_MS, Cluster, eventually
from tests.go_programs import build_go_program
from tests.migrate.held_clients.holding_proxy import GoClients
from tests.migrate.kubernetes.apiserver import counters

pytestmark = pytest.mark.all
RECONNECT_SECONDS = 1.5  # After this delay, Go clients use the restarted member again, so the next kill affects them.
KILLS = [(2500, 3), pytest.param(ETCD_ELECTION_MS, 20, marks=[pytest.mark.release, pytest.mark.idle])]
"""The election timeout and the number of kills. With etcd's timeout, a busy machine can cause a split vote."""


def kill_leaders(cluster, count):
    for _ in range(count):
        leader = cluster.leader()
        cluster.members[leader].kill()
        cluster.settle()
        cluster.start(leader)
        time.sleep(RECONNECT_SECONDS)


@pytest.mark.parametrize(("election_ms", "kills"), KILLS)
def test_go_clients_that_require_a_leader_lose_nothing_when_the_leader_is_killed(tmp_path, election_ms, kills):
    program = build_go_program(Path(__file__).with_name("failover_client"), tmp_path)
    with Cluster("ppp", tmp_path, election_ms=election_ms) as cluster:
        endpoints = ",".join(member.endpoint for member in cluster.members.values())
        with GoClients(program, tmp_path / "clients", [endpoints]) as clients:
            kill_leaders(cluster, kills)
            clients.process.send_signal(signal.SIGUSR1)
            assert clients.process.wait(60) == 0, clients.log_text()
            lost = json.loads(clients.log_text().splitlines()[-1])
    assert lost == {"watches": 0, "locks": 0, "sessions": 0, "puts": 0}, clients.log_text()


@pytest.mark.parametrize(("election_ms", "kills"), KILLS)
def test_api_server_keeps_its_watch_caches_when_the_leader_is_killed(tmp_path, election_ms, kills):
    program = [str(from_conda("kube-apiserver"))]
    with Cluster("ppp", tmp_path, election_ms=election_ms) as cluster:
        urls = ",".join(member.url for member in cluster.members.values())
        with KubeAPIServer(urls, program, tmp_path / "apiserver") as server:
            api = Api(server)
            before = counters(api).caches
            kill_leaders(cluster, kills)
            eventually(lambda: api.call("POST", config_maps_path("default"), config_map("after"))[0] in (201, 409))
            assert before and counters(api).caches == before
            assert "no leader" not in server.log_text()
