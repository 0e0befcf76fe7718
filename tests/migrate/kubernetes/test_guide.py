"""Follow the Kubernetes migration guide with two busy API servers on three etcd 3.5.16 members with mutual TLS."""

from __future__ import annotations

import shlex
import signal
import time
from contextlib import ExitStack

import pytest
import yaml
from pyetcd.compat.kubernetes.api_client import Api
from pyetcd.compat.kubernetes.write_checks import config_map, config_maps_path, revision
from pyetcd.migrate.runner.control_socket import send_command

from pyetcd.launch.kube_apiserver import KubeAPIServer
from tests.backup.programs import from_conda
from tests.doc_pages import blocks
from tests.migrate.guarantees.session import eventually
from tests.migrate.kubernetes.apiserver import counters
from tests.migrate.kubernetes.guide_shell import GuideShell
from tests.migrate.kubernetes.informers import Informer
from tests.migrate.kubernetes.invariants import find_violations
from tests.migrate.kubernetes.writers import Writer, events, objects
from tests.migrate.methods.replace.test_secured import member_flags
from tests.migrate.workload import until
from tests.servers import READY
from tests.upstream_tools import require_tool

pytestmark = pytest.mark.all

PAGE = "guides/migration/kubernetes.md"
DEFINITIONS, START_PROXY, START_MOVE, MEMBER = blocks(PAGE, "sh", "Differences from a move")
*_, CUTOVER, _, ROLLBACK, COMPLETE, _ = blocks("guides/migration/move.md", "sh", "Steps")
CONFIG_MAPS, EVENTS = config_maps_path("default"), "/api/v1/namespaces/default/events"


@pytest.fixture
def shell(tmp_path):
    """Start the old cluster and the proxies."""
    with ExitStack() as cleanup:
        shell = GuideShell(tmp_path, cleanup)
        shell.old_members = {}
        peers = ",".join(f"old{n}=https://10.0.0.{n}:2380" for n in "123")
        common = " ".join(
            (str(require_tool("etcd-3.5.16")), *member_flags(shell.authority), f"--initial-cluster={peers}")
        )
        for n in "123":
            client, peer = f"https://10.0.0.{n}:2379", f"https://10.0.0.{n}:2380"
            block = (
                f"{common} --name=old{n} --listen-client-urls={client} --advertise-client-urls={client} "
                f"--listen-peer-urls={peer} --initial-advertise-peer-urls={peer} "
                "--experimental-watch-progress-notify-interval=5s &"
            )
            shell.old_members[f"old{n}"] = block, shell.start(f"old{n}", block)
        assert until(lambda: all(READY in (tmp_path / f"old{n}.log").read_text() for n in "123"))
        shell.definitions += DEFINITIONS
        shell.proxy_urls = [shell.start_proxy(node, START_PROXY) for node in ("node1", "node2")]
        yield shell


class BusyControlPlane:
    """An API server behind each of the proxies at ``urls``, with writers and informers."""

    def __init__(self, shell, urls):
        pair, cleanup = shell.api_server_pair, shell.cleanup
        flags = [f"--etcd-cafile={shell.authority.file}", f"--etcd-certfile={pair.cert}", f"--etcd-keyfile={pair.key}"]
        program = [str(from_conda("kube-apiserver"))]
        flags.append("--lease-reuse-duration-seconds=60")  # the default, with which Events share a lease
        self.informers = []
        cleanup.callback(lambda: [informer.join() for informer in self.informers])  # after the server has stopped
        apis = []
        for n, url in enumerate(urls):
            server = cleanup.enter_context(KubeAPIServer(url, program, shell.folder / f"kubernetes{n}", flags))
            apis.append(Api(server))
            cleanup.callback(apis[-1].disconnect)
        self.api = api = apis[0]
        self.tolerated = []
        assert until(lambda: api.call("POST", CONFIG_MAPS, config_map("first"))[0] in (201, 409))
        self.informers += [Informer(api, CONFIG_MAPS), Informer(apis[-1], "/api/v1/configmaps")]
        self.writers = [Writer(apis[-n], CONFIG_MAPS, objects(CONFIG_MAPS, f"w{n}", config_map), 0.1) for n in (0, 1)]
        self.writers.append(Writer(api, EVENTS, events(EVENTS, "event"), 0.3))
        for informer in self.informers:
            informer.start()
            cleanup.callback(informer.finish)
        assert until(lambda: all(informer.ready.is_set() for informer in self.informers))
        for writer in self.writers:
            writer.start()
            cleanup.callback(writer.finish)

    def await_writes(self):
        now = time.monotonic()
        assert until(lambda: all(writer.wrote_after(now) for writer in self.writers))

    def failures(self):
        return [failure for writer in self.writers for failure in writer.failures]

    def check(self):
        for writer in self.writers:
            writer.finish()
        assert self.failures() == self.tolerated
        self.api.disconnect()  # The API server closes a connection after 90 idle seconds.
        last = revision(self.api.create(CONFIG_MAPS, config_map("last")))
        assert until(lambda: all(informer.has(last) for informer in self.informers))
        assert find_violations(self.api, self.informers, self.writers) == []
        assert [informer.lists for informer in self.informers] == [1, 1]


def write_manifest(shell):
    """Describe the first old member as kubeadm would."""
    command = ["etcd", *shell.old_members["old1"][1].args[-1].splitlines()[-1].split()[2:]]
    pod = {"apiVersion": "v1", "kind": "Pod", "spec": {"containers": [{"name": "etcd", "command": command}]}}
    (manifest := shell.folder / "manifests" / "etcd.yaml").parent.mkdir()
    manifest.write_text(yaml.safe_dump(pod))
    return manifest


def await_following(data_dir):
    def follows():
        status = send_command(data_dir, "status")
        return status["state"] == "following" and "revision" in status

    eventually("replication", follows)


def switch_back_and_forth(shell, plane):
    for block in (CUTOVER, ROLLBACK, CUTOVER, COMPLETE):
        shell.run(block)
        plane.await_writes()
    plane.check()


def restart_old_members(shell, plane, stop_signal):
    """A write can fail when its member stops, but the API server must keep its watches."""
    before = counters(plane.api)
    for name, (block, process) in shell.old_members.items():
        process.send_signal(stop_signal)
        process.wait(120)
        (log := shell.folder / f"{name}.log").write_text("")
        shell.old_members[name] = block, shell.start(name, block)
        assert until(lambda log=log: READY in log.read_text())
        plane.await_writes()
    plane.tolerated = plane.failures()
    assert not counters(plane.api).since(before).caches


@pytest.mark.parametrize(
    "restarts",
    [(), pytest.param((signal.SIGTERM, signal.SIGKILL), marks=pytest.mark.release)],
    ids=["new", "restarted"],
)
def test_move_to_etcd_3_7_and_back_fails_no_request_and_loses_no_informer_event(shell, restarts):
    plane = BusyControlPlane(shell, shell.proxy_urls)
    for stop_signal in restarts:
        restart_old_members(shell, plane, stop_signal)
    for n in "123":
        shell.reserve_peer_port(f"10.0.0.1{n}:2379")
    manifest = write_manifest(shell)
    move = shell.start("move", START_MOVE)
    assert until(lambda: "Leave this command running" in (shell.folder / "move.log").read_text())
    plane.await_writes()
    for n in "123":
        shell.run(MEMBER.replace("m1.yaml", "m1-for-3.6.yaml").replace("m1", f"m{n}"))
        command = yaml.safe_load(manifest.read_text())["spec"]["containers"][0]["command"]
        assert "--watch-progress-notify-interval=5s" in command
        shell.start(f"new{n}", f"{shlex.join(command)} &", is_localized=True)
    await_following(shell.folder / "move")
    switch_back_and_forth(shell, plane)
    assert move.wait(120) == 0


@pytest.mark.release  # CI runs this scenario with the move above.
def test_move_to_pyetcd_and_back_fails_no_request_and_loses_no_informer_event(shell):
    plane = BusyControlPlane(shell, shell.proxy_urls[:1])
    (start,) = blocks("guides/migration/replication.md", "sh", "Keep mutual TLS")
    (proxies,) = blocks("guides/migration/hold-clients.md", "text", "Proxies on several machines")
    shell.start("mirror", start.replace(" &", f" {proxies.strip()} &"))
    await_following(shell.folder / "mirror")
    switch_back_and_forth(shell, plane)
