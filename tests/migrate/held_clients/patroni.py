"""A Patroni daemon that manages one PostgreSQL primary, and logs in to etcd with a password."""

from __future__ import annotations

import json
import os
import subprocess
from pathlib import Path

from pyetcd.compat.applications import patroni
from pyetcd.compat.environment import prepare

from pyetcd.launch.ports import free_port
from pyetcd.launch.program import Program
from tests.migrate.postgresql import postgresql_programs
from tests.upstream_tools import skip_or_fail

AS_ORDINARY_USER = "unshare", "--map-user=1000", "--map-group=1000"  # PostgreSQL refuses to run as root.


class Patroni(Program):
    def __init__(self, endpoint, user, password, folder, *, use_proxies=True):
        wrapper = AS_ORDINARY_USER if os.getuid() == 0 else ()
        if subprocess.run([*wrapper, "true"], capture_output=True).returncode:
            skip_or_fail("user namespaces are not permitted: run this test as a user other than root")
        self._programs, self._port = postgresql_programs(), free_port()
        installation = prepare("patroni", Path(patroni.__file__).parent, {"kind": "python"})
        super().__init__([*wrapper, str(installation / "bin" / "patroni")], folder, ())
        api, address = f"127.0.0.1:{free_port()}", f"127.0.0.1:{self._port}"
        self._settings = {
            "scope": "demo",
            "name": "first",
            "etcd3": {"host": endpoint, "use_proxies": use_proxies, "username": user, "password": password},
            "restapi": {"listen": api, "connect_address": api},
            "watchdog": {"mode": "off"},
            "bootstrap": {"dcs": {"loop_wait": 1}, "initdb": ["no-sync", {"locale": "C"}]},
            "postgresql": {
                "listen": address,
                "connect_address": address,
                "bin_dir": str(self._programs),
                "data_dir": str(folder / "data"),
                "pgpass": str(folder / "pgpass"),
                "authentication": {"superuser": {"username": "postgres"}, "replication": {"username": "replicator"}},
                "parameters": {"unix_socket_directories": "", "fsync": "off", "shared_buffers": "16MB"},
            },
        }

    def arguments(self):
        (self.folder / "patroni.yaml").write_text(json.dumps(self._settings))
        return [*self.command, str(self.folder / "patroni.yaml")]

    def start(self, timeout=120):
        return super().start(timeout)

    def is_ready(self):
        return self.cycles_as_leader() > 0

    def close(self):
        self.stop()  # Only a graceful stop ends PostgreSQL, which is not a child process.

    def cycles_as_leader(self):
        return self.log_text().count("the leader with the lock")

    def primary_since(self):
        """Return the start time of PostgreSQL, or "" if it has been demoted."""
        query = "SELECT pg_postmaster_start_time() WHERE NOT pg_is_in_recovery()"
        command = [self._programs / "psql", "-XAt", "-c", query, f"host=127.0.0.1 port={self._port} user=postgres"]
        return subprocess.run(command, capture_output=True, text=True, timeout=60).stdout.strip()
