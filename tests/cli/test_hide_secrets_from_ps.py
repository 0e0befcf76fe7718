"""A running server hides the secrets in its command line from ``ps``, its debug endpoints and its log."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.cli.exposed_arguments import exposed_command_lines
from tests.servers import Server, command_under_test

SECRET = "geheim"


@pytest.mark.parametrize(
    ("flags", "shown"),
    [
        (["--discovery-password=geheim"], "--discovery-password=***"),
        (["--discovery-password", "geheim"], "***"),
        (["--discovery-user=root:geheim"], "--discovery-user=root:***"),
    ],
)
def test_secret_arguments_are_redacted_in_the_process_list_and_the_log_and_the_debug_endpoints(
    tmp_path: Path, flags: list[str], shown: str
) -> None:
    server = Server(command_under_test(), tmp_path, ["--enable-pprof", *flags])
    server.start()
    try:
        found = exposed_command_lines(server)
        assert not [place for place, text in found.items() if SECRET in text]
        assert all(shown in found.pop(place) for place in ("ps", "log", "vars", "pprof/cmdline"))
    finally:
        server.stop()


@pytest.mark.parametrize("name", ["ETCD_DISCOVERY_PASSWORD", "ETCD_ROOT_PASSWORD"])
def test_password_in_an_environment_variable_is_not_logged(tmp_path: Path, name: str) -> None:
    """The value is hidden for both recognized and unrecognized variables."""
    server = Server(command_under_test(), tmp_path, environment={**os.environ, name: SECRET})
    server.start()
    server.stop()
    assert name in server.log_text() and SECRET not in server.log_text()


PROGRAM = """
import json, sys
from pyetcd.cli.hide_secrets_from_ps import original_arguments as read_arguments
print(json.dumps([read_arguments(), sys.argv[1:]]))
"""


@pytest.mark.parametrize(
    ("words", "shown"),
    [
        (["--user=root:geheim", "ü \n\udcff", ""], ["--user=root:***", "ü \n\udcff", ""]),
        (["--run", "ssh {host} {command}"], ["--run", "***"]),
        ([], []),
    ],
)
def test_server_still_reads_the_original_arguments_after_they_are_hidden_from_ps(
    tmp_path: Path, words: list[str], shown: list[str]
) -> None:
    (tmp_path / "program.py").write_text(PROGRAM)
    done = subprocess.run([sys.executable, str(tmp_path / "program.py"), *words], capture_output=True, check=True)
    assert json.loads(done.stdout) == [words, shown]
