"""A temporary PostgreSQL server for kine."""

import os
import shutil
import signal
import subprocess
import tempfile
from contextlib import contextmanager
from pathlib import Path

from tests.migrate.workload import until
from tests.servers import free_ports
from tests.upstream_tools import skip_or_fail


def postgresql_programs():
    initdb = shutil.which("initdb") or max(Path("/usr/lib/postgresql").glob("*/bin/initdb"), default=None)
    if not initdb:
        skip_or_fail("PostgreSQL is not installed: install the Debian package postgresql")
    return Path(initdb).resolve().parent


@contextmanager
def postgresql():
    """Run a server, and yield its URL."""
    programs, port = postgresql_programs(), str(next(free_ports))
    # PostgreSQL refuses to run as root, and another user cannot enter pytest's directories.
    with tempfile.TemporaryDirectory(dir="/tmp") as folder:
        options = {"cwd": folder, "stdout": subprocess.DEVNULL}
        if os.getuid() == 0:
            shutil.chown(folder, "nobody")
            options["user"] = "nobody"
        settings = ["--username=kine", "--auth=trust", "--encoding=UTF8", "--no-locale", "--no-sync"]
        subprocess.run([programs / "initdb", *settings, "data"], check=True, **options)
        address = ["-h", "127.0.0.1", "-p", port]
        with subprocess.Popen([programs / "postgres", "-D", "data", "-F", "-k", "", *address], **options) as server:
            try:
                assert until(lambda: subprocess.run([programs / "pg_isready", "-q", *address]).returncode == 0)
                yield f"postgres://kine@127.0.0.1:{port}/kine?sslmode=disable"
            finally:
                server.send_signal(signal.SIGQUIT)
