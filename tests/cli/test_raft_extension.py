"""``pyetcd tools install raft-extension`` in a copy of the package, with shell scripts in place of Rust."""

import json
import os
import shutil
import signal
import socket
import subprocess
import sys

import pytest

from pyetcd.cli.raft_extension import EXTENSION
from pyetcd.launch.rust_toolchain import OLDEST_RUST
from tests.clusters.cluster import eventually
from tests.conda_channel import write_package
from tests.upstream_tools import ROOT, require_raft_extension

TARGET = 'for each; do case $each in --target-dir=*) to=${each#*=}/release;; esac; done; /bin/mkdir -p "$to"'
BUILD = f'{TARGET}; /bin/cp "{EXTENSION}" "$to/libraftcore.so"'
VERSION = '[ "$1" != --version ] || { echo cargo 1.100.0; exit; }'
STUCK = f'{TARGET}; /bin/sleep 600 & echo $! >"$HOME/new"; /bin/mv "$HOME/new" "$HOME/compiler"; wait'


class Installation:
    def __init__(self, directory):
        self.directory, self.package = directory, directory / "site packages/pyetcd/consensus/raft"
        tools = ("*.so", "backup", "compat", "conformance", "migrate")
        shutil.copytree(ROOT / "pyetcd", self.package.parents[1], ignore=shutil.ignore_patterns(*tools))
        shutil.copytree(ROOT / "raftcore", self.package / "raftcore-source", ignore=shutil.ignore_patterns("target"))
        for name in ("home", "bin", "channel/noarch"):
            (directory / name).mkdir(parents=True)
        self.original_files = self.files()
        self.publish(BUILD)

    def files(self):
        return {path.name for path in self.package.iterdir()} - {"__pycache__"}

    def publish(self, cargo, version="1.100.0"):
        scripts = {"bin/cargo": cargo, "bin/rustc": "echo host: x86_64-unknown-linux-gnu"}
        package = write_package(self.directory / "channel/noarch", "rust", version, scripts)
        (self.directory / "channel/noarch/repodata.json").write_text(json.dumps({"packages": dict([package])}))

    def install_cargo(self, script):
        (self.directory / "bin/cargo").write_text(f"#!/bin/sh\n{script}\n")
        (self.directory / "bin/cargo").chmod(0o755)

    def start(self, url=""):
        channel = f"--channel={url or (self.directory / 'channel').as_uri()}"
        return subprocess.Popen(
            [sys.executable, "-m", "pyetcd.cli.main", "tools", "install", "raft-extension", channel],
            cwd=self.package.parents[2],
            env={"HOME": str(self.directory / "home"), "PATH": str(self.directory / "bin")},
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            umask=0o077,
            process_group=0,
        )

    def run(self):
        return finish(self.start())


def finish(process):
    output = process.communicate()[0]
    return process.returncode, output


@pytest.fixture
def installation(tmp_path):
    require_raft_extension()
    return Installation(tmp_path)


@pytest.mark.parametrize(
    "cargo",
    [None, "echo cargo 1.65.0", "echo no default toolchain >&2; exit 1", f"{VERSION}; echo no linker >&2; exit 101"],
    ids=["missing", "too old", "rustup without a toolchain", "no linker"],
)
def test_unusable_rust_is_replaced_by_a_download_that_leaves_only_the_extension(cargo, installation):
    if cargo:
        installation.install_cargo(cargo)
    status, output = installation.run()
    assert status == 0 and output.index("about 400 MB") < output.index("Downloading rust 1.100.0 (0 MB)"), output
    assert installation.files() == installation.original_files | {EXTENSION.name}
    assert (installation.package / EXTENSION.name).stat().st_mode == (installation.package / "ready.py").stat().st_mode
    assert not list((installation.directory / "home").iterdir())


def test_usable_rust_builds_the_extension_without_a_download(installation):
    installation.install_cargo(f"{VERSION}; {BUILD}")
    status, output = installation.run()
    assert status == 0 and "download" not in output.lower() and EXTENSION.name in installation.files(), output


def test_concurrent_runs_download_once_and_delete_the_files_of_an_earlier_crash(installation):
    (installation.package / ".raft-build-old/work").mkdir(parents=True)
    results = [*map(finish, [installation.start() for _ in range(2)])]
    assert sorted((status, "Downloading" in output) for status, output in results) == [(0, False), (0, True)], results
    assert installation.files() == installation.original_files | {EXTENSION.name}


@pytest.mark.parametrize(
    ("cargo", "version"),
    [(BUILD, "1.84.0"), ("exit 101", "1.100.0"), (f'{TARGET}; echo junk >"$to/libraftcore.so"', "1.100.0")],
    ids=["no package", "failed build", "unloadable result"],
)
def test_failure_keeps_the_old_extension_and_says_what_to_install(cargo, version, installation):
    (installation.package / EXTENSION.name).write_text("old")
    installation.publish(cargo, version)
    status, output = installation.run()
    assert status == 1 and "Rust 1.96 or later" in output.splitlines()[-1] and "Traceback" not in output, output
    assert installation.files() == installation.original_files | {EXTENSION.name}
    assert (installation.package / EXTENSION.name).read_text() == "old"


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGKILL], ids=lambda each: each.name)
def test_signal_during_the_build_ends_the_compiler_and_removes_the_toolchain(number, installation):
    installation.publish(STUCK)
    process, record = installation.start(), installation.directory / "home/compiler"
    eventually(record.exists)
    process.send_signal(number)
    status, output = finish(process)  # The compiler inherits the pipe, so this also waits for its end.
    assert status == (-number if number == signal.SIGKILL else 130) and "Traceback" not in output
    eventually(lambda: installation.files() == installation.original_files)


def test_ctrl_c_during_the_download_prints_no_traceback(installation):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        process = installation.start(f"http://127.0.0.1:{silent.getsockname()[1]}/channel")
        with silent.accept()[0]:
            os.killpg(process.pid, signal.SIGINT)
            status, output = finish(process)
    assert status == 130 and "Traceback" not in output and installation.files() == installation.original_files, output


def test_clone_without_rust_downloads_it_again_only_after_the_source_has_changed(installation):
    source = (installation.package / "raftcore-source").rename(installation.package.parents[2] / "raftcore")
    assert ["Downloading" in installation.run()[1] for _ in range(2)] == [True, False]
    os.utime(source / "src/lib.rs", (0, (installation.package / EXTENSION.name).stat().st_mtime + 1))
    assert "Downloading" in installation.run()[1]


def test_oldest_rust_is_the_version_that_the_crate_and_the_makefile_require():
    assert f'rust-version = "{OLDEST_RUST}"' in (ROOT / "raftcore/Cargo.toml").read_text()
    assert f">= {OLDEST_RUST.partition('.')[2]}')" in (ROOT / "Makefile").read_text()
