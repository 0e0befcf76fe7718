"""Record a Kubernetes control plane on etcd over mutual TLS, with the command from the guide."""

from __future__ import annotations

import json
import signal
from contextlib import ExitStack
from pathlib import Path

from pyetcd.compat.kubernetes.processes import Process, wait_until

from pyetcd.launch.certificates import Authority
from pyetcd.launch.kube_apiserver import KubeAPIServer
from pyetcd.launch.ports import free_port
from tests.backup.programs import from_conda, kubectl
from tests.docs.shell import PATH, commands
from tests.servers import UPSTREAM_ETCD, Server

GUIDE = "guides/migration/check-applications.md"
SECRET = "very-private-value"
CONTROLLERS = ("garbage-collector", "namespace", "deployment", "replicaset", "serviceaccount")
SERVER_FLAGS = ("--etcd-compaction-interval=5s", "--event-ttl=5s", "--lease-reuse-duration-seconds=2")
WAIT_SECONDS = 180


def record(folder: Path) -> Path:
    """Record the start of a control plane and the life of a namespace, and return the recording."""
    authority = Authority(folder / "etcd")
    server, client = authority.server(), authority.issue("../apiserver-etcd-client", "kube-apiserver-etcd-client")
    member, listener = (f"127.0.0.1:{free_port()}" for _ in range(2))
    etcd_tls = [f"--cert-file={server.cert}", f"--key-file={server.key}", f"--trusted-ca-file={authority.file}"]
    client_tls = [f"--etcd-cafile={authority.file}", f"--etcd-certfile={client.cert}", f"--etcd-keyfile={client.key}"]
    line = commands(GUIDE, "Record Kubernetes or other clients that use mutual TLS")
    line = line.replace("127.0.0.1:12379=https://127.0.0.1:2379", f"{listener}=https://{member}")
    environment = {"PATH": PATH, "PKI": str(folder)}
    proxy = Process(["bash", "-c", f"exec {line}"], folder / "proxy.log", cwd=folder, env=environment)
    with ExitStack() as stack:
        flags = [f"--listen-client-urls=https://{member}", *etcd_tls, "--client-cert-auth"]
        stack.enter_context(Server(UPSTREAM_ETCD, folder / "source", flags))
        stack.callback(proxy.stop)
        proxy.start()
        wait_until(
            lambda: "recording to traffic" in proxy.log.read_text() or not proxy.running, "a proxy", WAIT_SECONDS
        )
        assert proxy.running, proxy.log.read_text()
        command = [str(from_conda("kube-apiserver"))]
        api = KubeAPIServer(f"https://{listener}", command, folder / "api", [*client_tls, *SERVER_FLAGS])
        stack.enter_context(api)
        manager = _controller_manager(api, folder)
        stack.callback(manager.stop, signal.SIGKILL)
        manager.start()
        _use_namespace(api.kubeconfig)
    return folder / "traffic"


def _controller_manager(api: KubeAPIServer, folder: Path) -> Process:
    controllers = ",".join(f"{name}-controller" for name in CONTROLLERS)
    flags = [
        f"--kubeconfig={api.kubeconfig}",
        f"--controllers={controllers}",
        "--secure-port=0",
        "--leader-elect=false",
    ]
    return Process([str(from_conda("kube-controller-manager")), *flags], folder / "manager.log")


def _use_namespace(kubeconfig: Path) -> None:
    def has_pods(count: int) -> bool:
        return kubectl(kubeconfig, "-n shop get pods -o name").count("pod/") == count

    item = {"apiVersion": "v1", "kind": "ConfigMap"}
    items = [{**item, "metadata": {"name": f"map{n}"}, "data": {"text": "x" * 40 * n}} for n in range(30)]
    kubectl(kubeconfig, "create namespace shop")
    kubectl(kubeconfig, "-n shop create --validate=false -f -", json.dumps({**item, "kind": "List", "items": items}))
    kubectl(kubeconfig, f"-n shop create secret generic login --from-literal=password={SECRET}")
    kubectl(kubeconfig, "-n shop create service clusterip web --tcp=80")
    kubectl(kubeconfig, "-n shop create deployment web --image=none --replicas=8")
    wait_until(lambda: has_pods(8), "the deployment has its pods", WAIT_SECONDS, interval=1)
    kubectl(kubeconfig, "-n shop label configmap --all seen=yes")
    kubectl(kubeconfig, "get configmaps,pods,events -A --chunk-size=7")
    kubectl(kubeconfig, "-n shop scale deployment web --replicas=2")
    wait_until(lambda: has_pods(2), "the deployment has shrunk", WAIT_SECONDS, interval=1)
    wait_until(
        lambda: not kubectl(kubeconfig, "-n shop get events -o name"), "the events expire", WAIT_SECONDS, interval=2
    )
    kubectl(kubeconfig, f"delete namespace shop --timeout={WAIT_SECONDS}s")
