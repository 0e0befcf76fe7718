"""Installations without RocksDB or the Raft extension, and next to another package that is named pyetcd."""

import json
import os
import shutil
import subprocess
import sys

import pytest

from pyetcd.base import installation
from tests.servers import WITHOUT_ENGINE
from tests.upstream_tools import ROOT

HIDE_ROCKSDB = "import sys; sys.modules['rocksdict'] = None"
MAIN = "import sys, pyetcd_entry; sys.exit(pyetcd_entry.main())"


def python(directory, *arguments):
    environment = {**os.environ, "PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    return subprocess.run([sys.executable, *arguments], cwd=directory, env=environment, capture_output=True, text=True)


@pytest.mark.parametrize(
    "command",
    [
        "--data-dir=data",
        "check .",
        "snapshot restore file.db",
        "migrate --from=http://127.0.0.1:1",
    ],
)
def test_command_that_needs_missing_rocksdb_prints_the_uv_command_and_creates_nothing(command, tmp_path):
    done = python(tmp_path, "-c", f"{HIDE_ROCKSDB}; {MAIN}", *command.split())
    assert done.returncode == (2 if command == "check ." else 1)
    assert "uv tool install --python 3.14" in done.stderr and done.stderr.count("\n") == 1
    assert not list(tmp_path.iterdir())


def test_in_memory_server_works_without_rocksdb(tmp_path):
    script = f"{HIDE_ROCKSDB}\nfrom pyetcd.testing import Etcd\nwith Etcd() as etcd: etcd.client().put('a', '1')"
    done = python(tmp_path, "-c", script)
    assert done.returncode == 0, done.stderr


def test_version_reports_a_missing_raft_extension_with_the_build_command(tmp_path):
    output = python(tmp_path, *WITHOUT_ENGINE[1:], "version").stdout
    assert "Build: pure Python" in output and "Raft extension: not installed" in output and "make engine" in output


@pytest.mark.parametrize(("installer", "program"), [("pip", "-m pip install"), ("uv", "uv pip install --python")])
@pytest.mark.parametrize(
    ("origin", "source"),
    [
        ({"url": "file:///a%20b"}, "'/a b'"),
        ({"url": "file:///a", "vcs_info": {"vcs": "git", "commit_id": "abc"}}, "git+file:///a@abc"),
        ({"url": "file:///a.whl"}, "/a.whl"),
        ({}, "PATH_OF_A_PYETCD_CLONE"),
    ],
)
def test_reinstall_command_uses_the_original_installer_and_source(installer, program, origin, source, monkeypatch):
    monkeypatch.setattr(installation, "HAS_ROCKSDB", False)
    monkeypatch.setattr(installation, "is_clone", lambda: False)
    monkeypatch.setattr(installation, "_metadata", {"INSTALLER": installer, "direct_url.json": json.dumps(origin)}.get)
    with pytest.raises(installation.RocksDBMissing) as raised:
        installation.require_rocksdb()
    assert f"--python 3.14 {source}`" in str(raised.value) and program in installation.install_command()


def test_advice_for_a_missing_raft_extension_names_the_command_of_this_installation(tmp_path, monkeypatch):
    monkeypatch.setattr(installation, "is_clone", lambda: False)
    monkeypatch.setattr(sys, "executable", str(tmp_path / "python"))
    assert "python -P -m pyetcd.cli.main tools install raft-extension`" in installation.raft_extension_advice()
    (tmp_path / "pyetcd").touch()
    assert f"`{tmp_path}/pyetcd tools install raft-extension`" in installation.raft_extension_advice()


@pytest.fixture
def overwritten(tmp_path):
    """Return a directory with a pyetcd package whose __init__.py comes from another distribution."""
    (tmp_path / "pyetcd").mkdir()
    (tmp_path / "pyetcd" / "client.py").touch()
    (tmp_path / "pyetcd" / "__init__.py").write_text("from .client import Missing")
    return tmp_path


def test_command_explains_an_overwritten_package_in_one_line(overwritten):
    done = python(overwritten, "-c", MAIN, "version")
    assert done.returncode == 1 and "etcd-sdk-python" in done.stderr and done.stderr.count("\n") == 1


def test_overwritten_package_fails_only_the_tests_that_use_a_server_fixture(overwritten):
    (overwritten / "test_app.py").write_text("def test_unrelated(): pass\ndef test_server(etcd): pass")
    output = python(overwritten, "-m", "pytest", "-p", "pyetcd_entry.pytest_plugin", "test_app.py").stdout
    assert "1 passed, 1 error" in output and "etcd-sdk-python" in output


@pytest.mark.parametrize("code", ["import pyetcd; pyetcd.client()", "from pyetcd import Etcd3Client"])
def test_use_of_the_other_package_explains_the_conflict_if_pyetcd_was_installed_last(code, overwritten):
    shutil.copy(ROOT / "pyetcd" / "__init__.py", overwritten / "pyetcd")
    assert "etcd-sdk-python" in python(overwritten, "-c", code).stderr


def test_overwritten_package_still_accepts_the_plugins_options(overwritten):
    shutil.copy(ROOT / "pyetcd" / "pytest_plugin.py", overwritten / "pyetcd")
    (overwritten / "test_app.py").write_text("def test_unrelated(): pass")
    options = ["-p", "pyetcd_entry.pytest_plugin", "--etcd-command=etcd", "--pyetcd-release=3.6"]
    assert "1 passed" in python(overwritten, "-m", "pytest", *options, "test_app.py").stdout


@pytest.mark.all
def test_cluster_fixture_without_the_raft_extension_fails_without_a_traceback(tmp_path):
    (tmp_path / "test_app.py").write_text(
        "import sys\nsys.modules['pyetcd.consensus.raft.raftcore'] = None\ndef test_cluster(etcd_cluster): pass"
    )
    output = python(tmp_path, "-m", "pytest", "-p", "pyetcd_entry.pytest_plugin", "test_app.py").stdout
    assert "make engine" in output and "bootstrap.py" not in output
