"""The server under the name ``etcd``: its entry in the process list, and the flags of etcd 3.5 and 3.6."""

from __future__ import annotations

import re
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

from pyetcd.cli.serve import run_server
from pyetcd.operations.config.command_line import parse_command_line
from pyetcd.operations.config.experimental_flags import translate_flag
from pyetcd.operations.config.flags import FLAGS
from tests.servers import Server
from tests.upstream_tools import ROOT, require_tool


@pytest.mark.all
@pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")
@pytest.mark.parametrize("flags", [[], ["--discovery-password=secret"]])
def test_server_started_through_an_etcd_symlink_is_named_etcd_in_the_process_list(
    tmp_path: Path, flags: list[str]
) -> None:
    """The process list does not show the secrets in the arguments."""
    (tmp_path / "etcd").symlink_to(Path(sys.executable).with_name("pyetcd"))
    with Server([str(tmp_path / "etcd")], tmp_path, flags, environment={"MARKER": "kept"}) as server:
        name, command, variables = (
            Path(f"/proc/{server.pid}/{file}").read_text() for file in ("comm", "cmdline", "environ")
        )
    assert name == "etcd\n"
    assert command.startswith(f"etcd\0--data-dir={server.data_dir}\0") and "secret" not in command.split("--name")[1]
    assert "MARKER=kept" in variables.split("\0")


def test_package_installs_only_the_pyetcd_command_and_no_etcd_command() -> None:
    assert list(tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["scripts"]) == ["pyetcd"]


@pytest.mark.parametrize(("program", "status"), [("/usr/local/bin/etcd", 0), ("/usr/local/bin/pyetcd", 2)])
def test_experimental_flags_are_accepted_only_if_the_program_is_started_under_the_name_etcd(
    program: str, status: int
) -> None:
    assert run_server(program, ["--experimental-initial-corrupt-check=true", "--version"]) == status


def test_experimental_flags_are_translated_to_the_flags_and_feature_gates_that_replaced_them() -> None:
    arguments = [
        *("--experimental-initial-corrupt-check", "-experimental-txn-mode-write-with-shared-buffer=false"),
        *("--experimental-watch-progress-notify-interval", "5s", "--name", "experimental-max-learners"),
    ]
    settings = parse_command_line([*map(translate_flag, arguments)])
    assert settings.gates() == {"InitialCorruptCheck": True, "TxnModeWriteWithSharedBuffer": False}
    assert settings.seconds("watch-progress-notify-interval") == 5
    assert settings.text("name") == "experimental-max-learners"


@pytest.mark.all
@pytest.mark.parametrize("release", ["etcd-3.5", "etcd-3.6"])
def test_every_experimental_flag_of_an_earlier_etcd_release_maps_to_a_current_setting(release: str) -> None:
    done = subprocess.run([require_tool(release), "--help"], capture_output=True, text=True, timeout=60)
    flags = set(re.findall(r"^ +(--experimental-[\w-]+)", done.stdout + done.stderr, re.MULTILINE))
    unknown = {flag for flag in flags if translate_flag(flag).partition("=")[0].removeprefix("--") not in FLAGS}
    assert flags and unknown <= {"--experimental-enable-v2v3"}
