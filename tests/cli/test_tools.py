"""``pyetcd tools install`` with a channel of small packages on a loopback web server."""

import json
import os
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest

from pyetcd.cli.main import main
from pyetcd.launch.tools import PACKAGES, find_tool, tools_directory
from pyetcd.testing import KubeAPIServer, NotReady
from tests import conda_channel


def write_package(folder, name, version, output):
    scripts = {f"bin/{each}": f"echo {output}" for each in PACKAGES if PACKAGES[each] == name}
    return conda_channel.write_package(folder, name, version, scripts)


@pytest.fixture(autouse=True)
def new_home(tmp_path, monkeypatch):
    for name in ("HOME", "XDG_CACHE_HOME", "PATH"):
        monkeypatch.setenv(name, str(tmp_path))


@pytest.fixture
def install(tmp_path):
    def install(*arguments, program=None):
        channel = f"--channel=http://127.0.0.1:{server.server_port}/channel"
        command = [*(program or [Path(sys.executable).with_name("pyetcd")]), "tools", "install", channel, *arguments]
        return subprocess.run(command, capture_output=True, text=True, env=os.environ | {"no_proxy": "127.0.0.1"})

    (folder := tmp_path / "channel/noarch").mkdir(parents=True)
    packages = [
        write_package(folder, name, each, each) for name in {*PACKAGES.values()} for each in ("1.3.1", "1.32.0")
    ]
    (folder / "repodata.json").write_text(json.dumps({"packages": dict(packages)}))
    handler = partial(SimpleHTTPRequestHandler, directory=tmp_path)
    with ThreadingHTTPServer(("127.0.0.1", 0), handler) as server, ThreadPoolExecutor(1) as pool:
        pool.submit(server.serve_forever, 0.05)
        yield install
        server.shutdown()


def version_of(name):
    return subprocess.check_output([find_tool(name)], text=True).strip()


def test_concurrent_runs_repair_an_interrupted_installation(install):
    (partial_directory := tools_directory().with_name("etcd-1.32.0") / "bin").mkdir(parents=True)
    (partial_directory / "etcdctl").write_text("truncated")
    with ThreadPoolExecutor(2) as pool:
        for done in pool.map(lambda _: install(), range(2)):
            assert done.returncode == 0 and "Installed kubectl 1.32.0\n" in done.stdout, done.stderr
    assert {*map(version_of, PACKAGES)} == {"1.32.0"}


def test_wrong_checksum_fails_and_keeps_the_installed_version(install, tmp_path):
    install("kubectl", "--kubernetes-version=v1.3.1")
    write_package(tmp_path / "channel/noarch", "kubernetes-client", "1.32.0", "changed")
    done = install("kubectl")
    assert done.returncode == 1 and "Traceback" not in done.stderr
    assert version_of("kubectl") == "1.3.1" and find_tool("etcdctl") is None


def test_damaged_program_is_downloaded_again(install):
    install("etcdctl")
    Path(find_tool("etcdctl")).write_text("")
    install("etcdctl")
    assert version_of("etcdctl") == "1.32.0"


@pytest.mark.parametrize(("version", "status"), [("1.32", 0), ("1.2", 1)])
def test_command_skips_the_interpreter_shutdown_in_which_rattler_can_crash(install, version, status):
    script = "import atexit, os; from pyetcd.cli.main import main; atexit.register(os._exit, 99); exit(main())"
    done = install("kubectl", f"--kubernetes-version={version}", program=[sys.executable, "-c", script])
    assert done.returncode == status, done.stderr


def test_missing_package_names_the_alternatives(install):
    assert "https://kubernetes.io/releases/download/" in install("--kubernetes-version=1.2").stderr


def test_available_programs_are_installed_and_the_others_are_named(install):
    done = install("--kubernetes-version=1.2")
    assert done.returncode == 1 and "Cannot install kubectl" in done.stderr and version_of("etcdctl") == "1.32.0"


@pytest.mark.parametrize(
    ("installer", "command"), [("pip", "-m pip install py-rattler"), ("uv", "`uv pip install --python")]
)
def test_missing_extra_prints_the_command_of_the_installer(installer, command, monkeypatch, capsys):
    monkeypatch.setattr("pyetcd.base.installation._metadata", lambda name: installer)
    monkeypatch.setitem(sys.modules, "rattler", None)
    assert main(["tools", "install"]) == 1 and command in capsys.readouterr().err


def test_path_takes_precedence_over_the_cache(tmp_path):
    tools_directory().mkdir(parents=True)
    for directory in (tools_directory(), tmp_path):
        (directory / "kubectl").touch(0o755)
        assert find_tool("kubectl") == str(directory / "kubectl")


def test_missing_api_server_error_prints_the_install_command():
    with pytest.raises(NotReady, match="pyetcd tools install kube-apiserver"), KubeAPIServer("unused"):
        pass
