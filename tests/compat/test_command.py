"""`pyetcd compat run` passes commands that work in every client's working directory."""

import shlex

import pytest
from pyetcd.compat import cli, runner, server_launcher


def test_relative_server_path_is_resolved_before_a_client_runs(tmp_path, monkeypatch):
    def run_client(client, commands):
        raise SystemExit(commands)

    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(server_launcher, "read_version", lambda command: "3.7.1")
    monkeypatch.setattr(cli, "exceptions", lambda environment: {})
    monkeypatch.setattr(runner, "run_client", run_client)
    with pytest.raises(SystemExit) as stopped:
        cli.main(["run", "--official", "bin/etcd --log-level=warn", "--ours", "pyetcd"])
    (commands,) = stopped.value.args
    assert shlex.split(commands.official) == [str(tmp_path / "bin/etcd"), "--log-level=warn"]
    assert commands.ours == "pyetcd"
