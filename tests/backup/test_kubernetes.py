"""A real Kubernetes API server writes and compacts, and kubectl restores deleted objects from the backup."""

from __future__ import annotations

import json
import re
import socket
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import pytest

from pyetcd.cli.backup.serve_subprocess import BackupServeProcess
from pyetcd.launch.etcd_process import EtcdProcess
from pyetcd.launch.kube_apiserver import KubeAPIServer
from tests.backup.archiver import BackupProcess, backup
from tests.backup.programs import from_conda, kubectl
from tests.migrate.workload import Client, until
from tests.upstream_tools import require_tool

pytestmark = pytest.mark.all
FLAGS = ["--etcd-compaction-interval=2s", "--service-cluster-ip-range=10.96.0.0/16"]


class Accident(NamedTuple):
    """A cluster in which a Deployment was deleted after ``revision``. That revision has since been compacted."""

    kubeconfig: Path
    archive: str
    revision: int


@pytest.fixture(scope="module")
def accident(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Accident]:
    with (
        EtcdProcess(str(require_tool("etcd"))) as etcd,
        BackupProcess(etcd.url, tmp_path_factory.mktemp("kubernetes") / "archive") as archiver,
        KubeAPIServer(etcd.url, [str(from_conda("kube-apiserver"))], flags=FLAGS) as server,
    ):
        kubectl(server.kubeconfig, "create deployment shop --image=shop:1 --replicas=2")
        kubectl(server.kubeconfig, "scale deployment shop --replicas=7")
        client = Client(etcd.endpoint)
        revision = client.revision()
        kubectl(server.kubeconfig, "delete deployment shop")
        assert until(lambda: client.hash_kv().compact_revision > revision)
        archiver.wait_for(client.revision())
        yield Accident(server.kubeconfig, str(archiver.archive), revision)


@pytest.fixture(scope="module")
def past(accident: Accident) -> Iterator[Path]:
    """Yield the kubeconfig of an API server that serves the data from before the deletion."""
    argv = [accident.archive, f"--revision={accident.revision}", f"--kube-apiserver={from_conda('kube-apiserver')}"]
    with BackupServeProcess(argv) as served:
        assert until(lambda: re.search("get namespaces|Error", served.log_text()), 240)
        found = re.search(r"--kubeconfig (\S+)", served.log_text())
        assert found, served.log_text()
        yield Path(found[1])
    assert not Path(found[1]).exists()


def test_history_of_a_kubernetes_object_shows_the_field_that_changed(accident: Accident) -> None:
    reported = backup("history", accident.archive, "/registry/deployments/default/shop").stdout
    assert {"kind: Deployment", "name: shop", "- image: shop:1", "-  replicas: 2", "+  replicas: 7"} <= {
        line.strip() for line in reported.splitlines()
    }


def test_backup_check_can_start_kube_apiserver_to_list_the_archived_objects(
    accident: Accident,
) -> None:
    done = backup("check", accident.archive, f"--kube-apiserver={from_conda('kube-apiserver')}")
    assert done.returncode == 0, done.stdout + done.stderr
    assert re.search(r"4 keys .* /registry/namespaces", done.stdout) and re.search(
        r"lists [1-9]\d* objects", done.stdout
    )


def test_deleted_deployment_is_restored_with_kubectl(accident: Accident, past: Path) -> None:
    found = kubectl(past, "get deployment shop -o yaml")
    assert "+  replicas: 7" in kubectl(accident.kubeconfig, "diff -f -", found, status=1)
    kubectl(accident.kubeconfig, "apply -f -", found)
    assert kubectl(accident.kubeconfig, "get deployment shop -o jsonpath={.spec.replicas}") == "7"


def test_api_server_that_serves_restored_data_does_not_connect_to_the_kubelets_of_the_nodes(past: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as kubelet:
        port = {"kubeletEndpoint": {"Port": kubelet.getsockname()[1]}}
        status = {"addresses": [{"type": "InternalIP", "address": "127.0.0.1"}], "daemonEndpoints": port}
        kubectl(
            past,
            "create -f -",
            json.dumps({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "n"}, "status": status}),
        )
        kubectl(past, "create serviceaccount default")
        kubectl(past, 'run web --image=web --overrides={"spec":{"nodeName":"n"}}')
        assert "no-way-out" in kubectl(past, "logs web", status=1)
        kubelet.setblocking(False)
        with pytest.raises(BlockingIOError):
            kubelet.accept()
