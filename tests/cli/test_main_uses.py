"""One scenario for each main use. The programs of `pyetcd tools install` are enough, so none of them needs Go."""

import shlex
import subprocess

import pytest

from pyetcd.client import Client
from pyetcd.launch.kube_apiserver import KubeAPIServer
from tests.backup.programs import find_conda_program, from_conda, kubectl
from tests.migrate.migration_process import Mirror, run_subcommand, upstream_server
from tests.servers import Server, command_under_test
from tests.upstream_tools import TOOLS_DIRECTORY


def upstream(name):
    """Prefer the downloaded program, so that CI runs what a machine without Go runs."""
    built = TOOLS_DIRECTORY / name
    return str(built if built.exists() and not find_conda_program(name) else from_conda(name))


def output(*command):
    done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    assert done.returncode == 0, done.stdout
    return done.stdout


@pytest.mark.main_use("etcdctl")
def test_etcdctl_reads_its_writes_and_their_history_after_a_crash(tmp_path):
    command = ["env", "-i", upstream("etcdctl"), "--dial-timeout=60s", "--command-timeout=60s"]
    with Server(command_under_test(), tmp_path) as server:
        command.append(f"--endpoints={server.endpoint}")
        output(*command, "put", "greeting", "hello")
        output(*command, "put", "greeting", "goodbye")
        server.kill()
        server.start()
        assert "greeting\ngoodbye\n" in output(*command, "get", "greeting")
        assert "greeting\nhello\n" in output(*command, "get", "greeting", "--rev=2")


@pytest.mark.main_use("kube-apiserver")
def test_api_server_stores_its_objects_in_pyetcd(tmp_path):
    program = str(from_conda("kube-apiserver"))
    with (
        Server(command_under_test(), tmp_path) as server,
        KubeAPIServer(server.url, [program]) as api,
        Client(server.endpoint, timeout=120) as client,
    ):
        kubectl(api.kubeconfig, "create namespace shop")
        assert "namespace/shop" in kubectl(api.kubeconfig, "get namespaces --output=name")
        assert client.get("/registry/namespaces/shop").value.startswith(b"k8s")


@pytest.mark.main_use("pyetcd migrate --from")
def test_mirror_of_upstream_etcd_has_its_keys_and_accepts_writes_after_the_cutover(tmp_path):
    source = upstream_server(tmp_path / "source", program=[upstream("etcd")])
    with source, Client(source.endpoint, timeout=120) as old:
        old.put("copied", "1")
        with Mirror([source.endpoint], tmp_path / "mirror") as mirror, Client(mirror.endpoint, timeout=120) as new:
            old.put("replicated", "2")
            run_subcommand("verify", mirror.data_dir)
            run_subcommand("cutover", mirror.data_dir)
            new.put("written", "3")
            assert [new.get(key).mod_revision for key in ("copied", "replicated")] == [2, 3]
            assert new.get("written").value == b"3"


@pytest.mark.main_use("conformance")
def test_pyetcd_and_upstream_etcd_respond_alike_to_conformance_cases():
    """These cases have the same responses in etcd 3.4 to 3.7."""
    servers = ["--reference", shlex.quote(upstream("etcd")), "--endpoint", shlex.join(command_under_test())]
    cases = ["--cases=kv/revisions", "--cases=kv/range_intervals"]
    assert output(*command_under_test(), "conformance", "duel", *servers, *cases).count("no difference") == len(cases)
