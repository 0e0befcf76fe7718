"""Command lines, environment variables and configuration files are handled as recorded from etcd."""

from __future__ import annotations

import json
import os
from pathlib import Path
from typing import Any

import pytest

from pyetcd.cli.serve import run_server
from pyetcd.cli.server_help import help_text
from pyetcd.operations.config.command_line import parse_command_line
from pyetcd.operations.config.flags import FLAGS, Support
from pyetcd.operations.config.initial_cluster import format_initial_cluster, parse_initial_cluster
from pyetcd.operations.config.load import load_config
from pyetcd.server.datadir.layout import with_data_dir
from pyetcd.server.startup_log import starting_fields
from tests.operations.config import cases
from tests.operations.config.cases import Case
from tests.upstream_tools import require_tool

REFUSED = json.loads(cases.RECORDED.read_text())
STARTED = json.loads(cases.STARTED.read_text())


def case_of(row: Any) -> Case:
    arguments, environ, file = row["case"]
    return Case(tuple(arguments), tuple(map(tuple, environ)), file)


def label(row: Any) -> str:
    arguments, environ, file = row["case"]
    return " ".join([*(f"{k}={v}" for k, v in environ), *arguments, repr(file or "")])[:80]


@pytest.fixture
def alone(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Path:
    """Use an empty working directory, and remove all ETCD_* environment variables."""
    for key in os.environ:
        if key.startswith("ETCD_"):
            monkeypatch.delenv(key)
    monkeypatch.chdir(tmp_path)
    return tmp_path


def prepared(case: Case, monkeypatch: pytest.MonkeyPatch, folder: Path) -> tuple[list[str], str]:
    for key, value in case.environ:
        monkeypatch.setenv(key, value)
    arguments, path = list(case.arguments), ""
    if case.file is not None:
        path = str(folder / "config.yaml")
        Path(path).write_text(case.file)
        arguments.append(f"--config-file={path}")
    return arguments, path


@pytest.mark.parametrize("row", REFUSED, ids=label)
def test_invalid_configuration_is_rejected_as_in_etcd(
    row: Any, alone: Path, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> None:
    arguments, path = prepared(case_of(row), monkeypatch, alone)
    code = run_server("pyetcd", arguments)
    out, err = capfd.readouterr()
    ours = cases.outcome(code, out, err, path)
    assert ours == {key: row[key] for key in ours}


@pytest.mark.parametrize("row", STARTED, ids=label)
def test_effective_configuration_matches_etcd(row: Any, alone: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The configuration is compared through the fields of etcd's startup log line."""
    arguments, _ = prepared(case_of(row), monkeypatch, alone)
    config, log = load_config(["etcd", *arguments], parse_command_line(arguments), os.environ)
    config = with_data_dir(config, log)
    cluster = format_initial_cluster(parse_initial_cluster(config.initial_cluster))
    fields = starting_fields(config, member_initialized=False, initial_cluster=cluster)
    shown = {key: value for key, value in fields.items() if key not in cases.OWN_FIELDS}
    assert list(shown.items()) == list(row["fields"].items())


# etcd's help shows these defaults differently: as Go constants, with literal quotes, or not at all.
SHOWN_OTHERWISE = {
    "compact-hash-check-time",  # 1m in etcd, 1m0s in pyetcd
    "compaction-batch-limit",
    "grpc-keepalive-interval",  # 2h in etcd, 2h0m0s in pyetcd
    "max-concurrent-streams",  # math.MaxUint32
    "snapshot-count",  # 10000 in etcd, but pyetcd uses 50000 unless the flag is set
    "watch-progress-notify-interval",  # 10m, which is what 0 means
}


def test_every_etcd_flag_is_known_and_has_the_same_default() -> None:
    official = json.loads(cases.OFFICIAL_FLAGS.read_text())
    # These flags appear in etcd's help text, but the etcd binary does not accept them.
    for removed in ("discovery", "discovery-proxy"):
        del official[removed]
    shared = {name for name, flag in FLAGS.items() if flag.group and "specific to pyetcd" not in flag.group}
    assert shared == set(official)
    ours = help_text()
    for name, default in official.items():
        if default and name not in SHOWN_OTHERWISE:
            assert f"  --{name} '{default}'\n" in ours
    assert all(flag.help for flag in FLAGS.values() if flag.support is not Support.IGNORED)


def test_installed_etcd_still_rejects_invalid_configurations_with_the_recorded_errors() -> None:
    """A sample of the cases is run again."""
    require_tool("etcd")
    for row in REFUSED[::12]:
        again = cases.run_etcd(case_of(row))
        assert again == {key: row[key] for key in again}, row["case"]
