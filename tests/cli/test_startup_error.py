"""A failed startup ends with a plain explanation on a terminal. Programs get only etcd's output."""

from __future__ import annotations

import os
import pty
import subprocess
from contextlib import suppress
from pathlib import Path

import pytest

from tests.servers import command_under_test, free_ports

LAST_LINES = [
    ("start", 1, "pyetcd: \"start\" is not a command; run 'pyetcd' without a command to start the server"),
    ("migrat", 1, 'pyetcd: "migrat" is not a command; did you mean migrate?'),
    ("--datadir x", 2, "pyetcd: unknown flag --datadir; did you mean --data-dir?"),
    ("--heartbeat-interval x", 2, 'pyetcd: invalid value "x" for flag -heartbeat-interval: parse error'),
    ("--data-dir /dev/null/d", 1, "pyetcd: /dev/null/d: Not a directory"),
    ("migrate verfy", 2, "did you mean verify?"),
    (
        "migrate plan --from x:1 --data-dir d --listen-client-urls http://127.0.0.1:0",
        1,
        "pyetcd: --advertise-client-urls is required when --listen-client-urls is set explicitly",
    ),
    ("conformance rum", 2, "did you mean run?"),
    ("snapshot restre file", 128, "did you mean restore?"),
    ("compat lst", 2, "did you mean list?"),
]


def on_a_terminal(words: list[str], folder: Path) -> tuple[int, str]:
    """Run ``pyetcd`` on a pseudo-terminal, and return its exit status and all of its output."""
    ours, theirs = pty.openpty()
    command = subprocess.Popen([*command_under_test(), *words], cwd=folder, stdin=theirs, stdout=theirs, stderr=theirs)
    os.close(theirs)
    output = b""
    with suppress(OSError):  # Linux reports the end of a closed terminal's output as an error.
        while piece := os.read(ours, 65536):
            output += piece
    os.close(ours)
    return command.wait(), output.decode()


@pytest.mark.parametrize(("words", "status", "text"), LAST_LINES, ids=[each[0] for each in LAST_LINES])
def test_last_line_on_the_terminal_explains_why_startup_failed(
    words: str, status: int, text: str, tmp_path: Path
) -> None:
    found, output = on_a_terminal(words.split(), tmp_path)
    assert found == status
    assert text in output.splitlines()[-1]


def test_address_in_use_error_says_which_flag_to_change(tmp_path: Path) -> None:
    port = next(free_ports)
    flags = [f"--listen-peer-urls=http://127.0.0.1:{port}", f"--listen-client-urls=http://127.0.0.1:{port}"]
    status, output = on_a_terminal([*flags, f"--advertise-client-urls=http://127.0.0.1:{port}"], tmp_path)
    assert status == 1
    assert output.splitlines()[-1].startswith(f"pyetcd: 127.0.0.1:{port} is in use by another process; choose another")
    assert "--listen-client-urls" in output.splitlines()[-1]


def test_unexpected_argument_is_reported_in_json_lines_if_stderr_is_not_a_terminal(tmp_path: Path) -> None:
    done = subprocess.run([*command_under_test(), "start"], cwd=tmp_path, capture_output=True, text=True)
    assert all(line.startswith("{") for line in done.stderr.splitlines())
