"""Starts the server under test on a new data directory built from the traffic recording's snapshot."""

from __future__ import annotations

import json
import os
import secrets
import shlex
import subprocess
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from pyetcd.conformance.case_format.schema import RPCS
from pyetcd.conformance.targets.new_store import describe_data
from pyetcd.conformance.targets.server_command import keeps_store
from pyetcd.conformance.targets.server_process import PLACEHOLDER, ServerProcess, has_placeholders
from pyetcd.conformance.wire.client import call_unary, connect
from pyetcd.conformance.wire.probe_endpoint import CannotTest
from pyetcd.launch.etcd_process import NAME, PYETCD, RESPONSE_SECONDS
from pyetcd.launch.python_subprocess import python_module
from pyetcd.launch.split_command_line import split_command

from ...result_types import NotRun
from ..comparison import EXTRA_TTL
from .cleanup_process import Workspace

FLAGS = ("--unsafe-no-fsync", "--bcrypt-cost=4", "--auth-token-ttl=1000000", "--auto-compaction-retention=0")
"""These flags make the replay faster, and keep the candidate from compacting or expiring tokens on its own."""
FORBIDDEN_FLAGS = ("config-file", "data-dir", "wal-dir", "listen-", "discovery", "initial-cluster")
"""The prefixes of the flags that could make the candidate use the files, ports or peers of a real member."""
START_SECONDS = 60.0
LOADED_BYTES_PER_SECOND = 2_000_000
CLIENT_SOCKET, PEER_SOCKET = "replay-client:0", "replay-peer:0"
"""Unix sockets in the server's working directory. etcd also serves its keys on the peer address.

etcd 3.4 rejects a URL with an absolute path, and later versions open a public abstract socket for such a peer URL.
"""
MAX_SOCKET_PATH = 100
_NESTED = "_"


class Snapshot(NamedTuple):
    """A summary of the restored snapshot. ``leases`` lists the ID and the granted TTL of each lease."""

    revision: int
    compacted: int
    has_auth: bool
    leases: Sequence[Sequence[int]]

    @property
    def is_empty(self) -> bool:
        return self.revision == 1 and not (self.has_auth or self.leases)


def parse_command(command: str | None) -> Sequence[str]:
    """Split the ``--server`` command into arguments.

    Raises NotRun if the command is invalid, is the address of a running server, or has a flag that could select the
    files, ports or peers of an existing member.
    """
    if command is None:
        return PYETCD
    try:
        argv = split_command(command)
        has_placeholders(command)
    except (ValueError, CannotTest) as error:
        raise NotRun(f"invalid --server command: {error}") from None
    if not argv or "://" in argv[0] or argv[0].rpartition(":")[2].isdecimal():
        raise NotRun(
            "--server needs a command that starts a server, such as /usr/bin/etcd. A replay changes data, so it never "
            "uses a server that is already running"
        )
    for arg, following in zip(argv, [*argv[1:], ""], strict=True):
        name, equals, value = arg.lstrip("-").partition("=")
        if (
            arg.startswith("-")
            and name.startswith(FORBIDDEN_FLAGS)
            and not PLACEHOLDER.search(value if equals else following)
        ):
            raise NotRun(
                f"the --server command must not set --{name}, because the replay provides a temporary data directory "
                "and free ports. Remove that flag"
            )
    return argv


class CandidateProcess(ServerProcess):
    """The subprocess that runs the server under test during a replay.

    Attributes:
        cluster_id: A random cluster ID that ``restore`` writes to the new data directory. The replay checks this ID to
            make sure that it is connected to its own server.
        password: A random password that replaces the password of every user in the restored data.
    """

    pause = 0.1

    def __init__(self, command: Sequence[str], workspace: Workspace) -> None:
        super().__init__(command, workspace.directory, FLAGS)
        self.process_group = workspace.process_group
        self.cluster_id = secrets.randbits(62) + 1
        self.password = secrets.token_hex(16)
        self.name = "pyetcd" if self.command == PYETCD else Path(self.command[0]).name
        self.start_seconds = START_SECONDS
        self._restored_files: set[Path] = set()
        self._sockets: list[Path] = []
        if not self.has_placeholders:
            self.flags += (f"--listen-client-urls=unix://{CLIENT_SOCKET}", f"--listen-peer-urls=unix://{PEER_SOCKET}")
            self.cwd = _linked_directory(workspace.directory / "cwd")

    @property
    def address(self) -> str:
        """The address of the running server, as ``host:port`` or ``unix:/path``."""
        if self.cwd is None:
            return self.endpoint
        path = self.cwd / CLIENT_SOCKET
        if len(bytes(path)) > MAX_SOCKET_PATH or not path.exists():  # A wrapper script can change the directory.
            return f"unix:/proc/{self.pid}/cwd/{CLIENT_SOCKET}"
        return f"unix:{path}"

    def restore(self, snapshot: Path) -> Snapshot:
        """Create the data directory from the file ``snapshot``, and return a summary of the restored data.

        Raises:
            NotRun: If the restore fails, for example because the snapshot is corrupt or the disk is full.
            OSError: If the snapshot file does not exist, or the subprocess that restores the snapshot cannot be
                started.
        """
        self.start_seconds += snapshot.stat().st_size / LOADED_BYTES_PER_SECOND
        member = {"cluster_id": self.cluster_id, "name": NAME, "peer_url": self.peer_url, "password": self.password}
        settings = {"snapshot": str(snapshot), "data_dir": str(self.data_dir), "extra_ttl": EXTRA_TTL, **member}
        done = subprocess.run(
            python_module("pyetcd.server.datadir.create_for_traffic_replay"),
            input=json.dumps(settings),
            capture_output=True,
            text=True,
            process_group=self.process_group,
        )
        if done.returncode:
            problem = done.stderr.strip().rpartition("\n")[2] or f"exit status {done.returncode}"
            raise NotRun(
                f"cannot restore the recording's snapshot: {problem}. Check that the recording is intact and that "
                "TMPDIR has enough free space"
            )
        self._restored_files = self.data_files()
        return Snapshot(**json.loads(done.stdout))

    def has_own_storage(self) -> bool:
        """Return whether the server has created an empty store under its data path. The check restarts the server.

        Raises CannotTest or NotReady if the server does not start.
        """
        with connect(self.address) as channel:
            if not self.data_files() - self._restored_files or describe_data(channel):
                return False
        self.stop()  # The files could be the log of a proxy. The command may allow only one server at a time.
        is_kept = keeps_store(shlex.join(self.command))
        self.start(self.start_seconds)
        return not is_kept

    def arguments(self) -> list[str]:
        """Return the command line that starts the server.

        The command line unsets all ETCD_* environment variables, because those variables could make the server use the
        files or ports of a real member.
        """
        unset = [arg for name in os.environ if name.startswith("ETCD_") for arg in ("-u", name)]
        argv = super().arguments()
        return ["env", *unset, *argv] if unset else argv

    def is_ready(self) -> bool:
        """Return whether the server responds to a gRPC request.

        An error response also counts as ready, because the server may require authentication.
        """
        with connect(self.address) as channel:
            _, status = call_unary(channel, RPCS["KV.Range"], b"", [], RESPONSE_SECONDS)
        if status.code in ("Unavailable", "DeadlineExceeded"):
            return False
        if self.cwd is not None:
            directory = Path(self.address.removeprefix("unix:")).parent.resolve()
            self._sockets = [directory / CLIENT_SOCKET, directory / PEER_SOCKET]
        return True

    def close(self) -> None:
        """Also remove the sockets, which a wrapper script can have put outside the temporary directory."""
        super().close()
        for each in filter(Path.is_socket, self._sockets):
            each.unlink()


def _linked_directory(directory: Path) -> Path:
    """Create nested directories with links to the entries of the current one and its parents. Return the innermost.

    Relative paths then keep working, including those with ``..``.
    """
    originals = [Path("/")]
    with suppress(FileNotFoundError):
        originals = [*reversed(Path.cwd().parents), Path.cwd()]
    for original in originals:
        directory /= _NESTED
        directory.mkdir(parents=True)
        with suppress(PermissionError):
            for each in original.iterdir():
                if each.name not in (CLIENT_SOCKET, PEER_SOCKET, _NESTED):
                    (directory / each.name).symlink_to(each)
    return directory
