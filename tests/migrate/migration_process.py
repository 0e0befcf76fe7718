"""Run a migration process and its subcommands in tests."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from pyetcd.migrate.runner.control_socket import NotRunning, send_command

from tests.migrate.workload import Writer, until
from tests.servers import LOW_BCRYPT_COST, UPSTREAM_ETCD, Server, command_under_test

RELAXED_LIMITS = {
    "cutover": ("--max-pause=60", "--max-lag-seconds=60", "--max-lag=100000"),
    "rollback": ("--max-pause=60", "--max-lag=100000"),
}
"""Limits that are high enough for a slow machine."""


class Mirror(Server):
    """A ``pyetcd migrate start`` process."""

    def __init__(self, source: Sequence[str], folder: Path, *flags: str) -> None:
        command = (*command_under_test(), "migrate", "start", f"--from={','.join(source)}")
        super().__init__(command, folder, (LOW_BCRYPT_COST, *flags))

    def start(self, timeout: float = 60) -> float:
        """Start the process and wait until it replicates, which happens shortly after it begins to serve."""
        took = super().start(timeout)
        assert until(self._has_begun)
        return took

    def _has_begun(self) -> bool:
        try:
            status = self.status()
        except NotRunning:  # the process is restarting
            return False
        return status["state"] != "following" or "revision" in status

    def status(self) -> dict[str, Any]:
        return send_command(self.data_dir, "status", timeout=30)

    def has(self, revision: int) -> bool:
        try:
            return bool(self.status().get("revision", 0) >= revision)
        except NotRunning:  # the process is restarting
            return False

    def await_low_reverse_lag(self, writers: Sequence[Writer]) -> None:
        """Slow the writers down until the old cluster has nearly caught up, because they can outpace replication."""
        pauses = {writer: writer.pause for writer in writers}
        for writer in writers:
            writer.pause = 0.2
        assert until(lambda: self.status()["reverse"]["lag_revisions"] < 100)
        for writer, pause in pauses.items():
            writer.pause = pause


def run_subcommand(name: str, data_dir: Path, *arguments: str, check: bool = True) -> dict[str, Any]:
    """Run a subcommand, and return its JSON output with the additional fields ``exit_status`` and ``stderr``."""
    command = [
        *command_under_test(),
        "migrate",
        name,
        f"--data-dir={data_dir}",
        "--json",
        *RELAXED_LIMITS.get(name, ()),
        *arguments,
    ]
    done = subprocess.run(command, capture_output=True, timeout=120)
    assert not check or done.returncode == 0, done.stderr.decode()
    result: dict[str, Any] = json.loads(done.stdout or b"{}")
    return {**result, "exit_status": done.returncode, "stderr": done.stderr.decode()}


def upstream_server(folder: Path, *flags: str, program: Sequence[str] = UPSTREAM_ETCD) -> Server:
    """Return an unstarted single-node upstream etcd server."""
    return Server(program, folder, (LOW_BCRYPT_COST, *flags))
