"""An option's value that pytest takes for a test path cannot turn off ``control_plane_isolation``."""

import subprocess

import pytest
from _pytest.config import get_config

from pyetcd.pytest_plugin import FLAGS_WITH_VALUE
from tests.testing.control_plane.suite_runner import PYTEST

INI = "[pytest]\ncontrol_plane_isolation = true"


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    for name in ("project/tests", "other"):
        (tmp_path / name).mkdir(parents=True)
    for name in ("other/etcd", "project/etcd", "pytest.ini"):
        (tmp_path / name).touch()
    (tmp_path / "project/arguments").write_text("--etcd-command\n../other/etcd")
    monkeypatch.chdir(tmp_path / "project")
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    monkeypatch.delenv("PYTEST_ADDOPTS", raising=False)
    monkeypatch.setattr("pyetcd_entry.cluster_isolation.hide_users_cluster", lambda: None)
    return tmp_path / "project"


def parse(line):
    arguments = ["-p", "pyetcd.pytest_plugin", "-s", "--assert=plain", *line.split()]
    config = get_config(arguments)
    try:
        config.parse(arguments)
    finally:
        config._ensure_unconfigure()
    return config


@pytest.mark.parametrize(
    "line",
    ["--etcd-command ../other/etcd", "tests --pyetcd-command ../other/etcd", "--explore-variant ..", "@arguments"],
)
def test_value_that_hides_the_setting_is_a_usage_error(project, line):
    (project / "pytest.ini").write_text(INI)
    with pytest.raises(pytest.UsageError, match=r"project/pytest.ini. Use an equals sign: --[a-z-]+=\.\."):
        parse(line)


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("pyproject.toml", "[tool.pytest.ini_options]\ncontrol_plane_isolation = true"),
        ("tox.ini", "[pytest]\naddopts = -o control_plane_isolation=yes"),
        ("tests/pytest.ini", INI),
    ],
)
def test_value_from_the_environment_cannot_hide_any_form_of_the_setting(project, monkeypatch, name, text):
    (project / name).write_text(text)
    monkeypatch.setenv("PYTEST_ADDOPTS", "--etcd-command ../other/etcd")
    with pytest.raises(pytest.UsageError, match=name):
        parse("tests")


@pytest.mark.parametrize(
    ("text", "line", "is_isolated"),
    [
        (INI, "--etcd-command=../other/etcd", True),
        (INI, "--etcd-command etcd", True),
        (INI, "--etcd-command ../other/etcd -c pytest.ini", True),
        (INI, "--etcd-command ../other/etcd -c ../pytest.ini", False),
        (INI, "--etcd-command ../other/etcd -o control_plane_isolation=false", False),
        (INI, "--etcd-command ../other/etcd ../other", False),
        (INI.replace("true", "false"), "--etcd-command ../other/etcd", False),
        ("[pytest]", "--etcd-command ../other/etcd", False),
    ],
)
def test_value_that_does_not_change_the_setting_is_accepted(project, text, line, is_isolated):
    (project / "pytest.ini").write_text(text)
    assert parse(line).getini("control_plane_isolation") == is_isolated


def test_every_option_with_a_value_is_checked():
    options = parse("")._parser.getgroup("pyetcd").options
    assert {name for each in options if each.attrs().get("metavar") for name in each.names()} == FLAGS_WITH_VALUE


def test_hidden_setting_stops_pytest_before_conftest_is_imported(project):
    (project / "pytest.ini").write_text(INI)
    (project / "conftest.py").write_text("open('imported', 'w').close()")
    done = subprocess.run([*PYTEST, "-p", "pyetcd.pytest_plugin", "--etcd-command", "../other/etcd"])
    assert done.returncode == pytest.ExitCode.USAGE_ERROR and not (project / "imported").exists()
