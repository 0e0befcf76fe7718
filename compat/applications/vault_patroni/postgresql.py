"""Run a PostgreSQL primary and a replica under Patroni, which keeps its leader lock in etcd."""

from __future__ import annotations

import json
import os
import secrets
import signal
import subprocess
from collections.abc import Sequence
from pathlib import Path

from pyetcd.compat.kubernetes.processes import Process
from pyetcd.launch.ports import free_port
from pyetcd.launch.python_subprocess import python_module

from .json_http import request
from .polling import wait_for
from .unprivileged_os_user import Account

BOOTSTRAP = {
    "dcs": {"ttl": 30, "loop_wait": 2, "retry_timeout": 10},
    "initdb": ["no-sync", {"locale": "C"}],
}
ACCESS_RULES = [f"host {database} all 127.0.0.1/32 scram-sha-256" for database in ("all", "replication")]


class PatroniNode(Process):
    def __init__(self, account: Account, logs: Path, name: str, password: str) -> None:
        self._name, self._password, self._programs = name, password, account.programs / "bin"
        self._config, self._data = account.home / f"{logs.name}-{name}.yaml", account.home / f"{logs.name}-{name}"
        self._rest_address, self._port = f"127.0.0.1:{free_port()}", free_port()
        self.api = f"http://{self._rest_address}"
        environment = {"HOME": str(account.home), "PATH": f"{self._programs}:{os.defpath}"}
        options = {"cwd": account.home, "env": environment, **account.popen_options}
        command = [*python_module("patroni", str(self._programs / "python")), str(self._config)]
        super().__init__(command, logs / f"{name}.log", **options)

    def launch(self, urls: Sequence[str]) -> None:
        """Start Patroni with these etcd endpoints, without waiting for it."""
        address = f"127.0.0.1:{self._port}"
        users = {"superuser": "postgres", "replication": "replicator"}
        settings = {
            "scope": "demo",
            "name": self._name,
            "etcd3": {"hosts": [url.removeprefix("http://") for url in urls]},
            "restapi": {"listen": self._rest_address, "connect_address": self._rest_address},
            "watchdog": {"mode": "off"},
            "bootstrap": BOOTSTRAP,
            "postgresql": {
                "listen": address,
                "connect_address": address,
                "data_dir": str(self._data),
                "authentication": {key: {"username": user, "password": self._password} for key, user in users.items()},
                "pg_hba": ACCESS_RULES,
                "pgpass": f"{self._data}.pgpass",
                "basebackup": [{"checkpoint": "fast"}, "no-sync"],
                "parameters": {"unix_socket_directories": "", "fsync": "off", "shared_buffers": "16MB"},
            },
        }
        self._config.write_text(json.dumps(settings))
        self._config.chmod(0o644)  # only the account can enter the directory
        self.start()

    def query(self, statement: str) -> str | None:
        """Return the output of an SQL statement, or None if the statement fails."""
        connection = f"host=127.0.0.1 port={self._port} user=postgres connect_timeout=10"
        command = [str(self._programs / "psql"), "--no-psqlrc", "-qAt", "--command", statement, connection]
        done = subprocess.run(command, env={"PGPASSWORD": self._password}, capture_output=True, text=True, timeout=60)
        return None if done.returncode else done.stdout

    def wait_until_paused(self, paused: bool) -> None:
        def has_state() -> bool:
            status = request("GET", f"{self.api}/health")
            return status is not None and status.get("pause", False) == paused and "dcs_last_seen" in status

        wait_for(has_state, f"Patroni is {'paused' if paused else 'resumed'}")

    def kill(self) -> None:
        """Kill Patroni, and stop PostgreSQL separately, because PostgreSQL runs in its own process session."""
        self.stop(signal.SIGKILL)
        command = [str(self._programs / "pg_ctl"), "stop", "--mode=immediate", f"--pgdata={self._data}"]
        subprocess.run(command, capture_output=True, **self.options)


class Patroni:
    """A PostgreSQL primary and a streaming replica, each managed by a Patroni process."""

    name = "Patroni"
    lock_prefix = "/service/demo/leader"

    def __init__(self, account: Account, logs: Path) -> None:
        password = secrets.token_hex(16)
        self._primary, self._replica = (PatroniNode(account, logs, f"patroni{n}", password) for n in range(2))
        self._written: list[str] = []

    def start(self, urls: Sequence[str]) -> None:
        self._primary.launch(urls)
        wait_for(lambda: request("GET", f"{self._primary.api}/primary"), "PostgreSQL has a primary")
        self._replica.launch(urls)
        wait_for(lambda: self._primary.query("CREATE TABLE steps (name text PRIMARY KEY)"), "the table exists")
        wait_for(lambda: request("GET", f"{self._replica.api}/replica"), "PostgreSQL has a replica")

    def switch_endpoints(self, urls: Sequence[str]) -> None:
        """Restart both Patroni nodes with the etcd endpoints ``urls``.

        Patroni's pause mode is enabled during the restarts, so that PostgreSQL keeps running and the leader lock is
        kept.
        """
        self._set_paused(True)
        for node in (self._replica, self._primary):
            node.stop()
            node.launch(urls)
            node.wait_until_paused(True)
        self._set_paused(False)

    def leader(self) -> object:
        """Return the start time and the ``pg_is_in_recovery()`` result of the original PostgreSQL primary.

        Callers compare the result before and after an operation to detect that Patroni has demoted the primary.
        """
        statement = "SELECT pg_postmaster_start_time(), pg_is_in_recovery()"
        return wait_for(lambda: self._primary.query(statement), "PostgreSQL responds")

    def write_and_read_back(self, text: str) -> bool:
        """Insert a row on the PostgreSQL primary, and return whether the replica receives all rows so far."""
        if self._primary.query(f"INSERT INTO steps VALUES ('{text}')") is None:
            return False
        self._written.append(text)

        def replicated_rows() -> list[str] | None:
            rows = (self._replica.query("SELECT name FROM steps") or "").split()
            return rows if text in rows else None

        return sorted(wait_for(replicated_rows, "the replica has the new row")) == sorted(self._written)

    def stop(self) -> None:
        for node in (self._replica, self._primary):
            node.kill()

    def _set_paused(self, paused: bool) -> None:
        wait_for(lambda: request("PATCH", f"{self._primary.api}/config", {"pause": paused}), "Patroni accepts a change")
        for node in (self._primary, self._replica):
            node.wait_until_paused(paused)
