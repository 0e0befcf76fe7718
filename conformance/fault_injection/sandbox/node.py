"""One member of the cluster under test: its process, its flags and a client for it."""

from __future__ import annotations

import os
import re
import shutil
import signal
import subprocess
import time
from collections.abc import Sequence
from contextlib import suppress
from functools import cache

from google.protobuf.message import Message
from pyetcd.launch.etcd_process import Advertised
from pyetcd.launch.program import STOP_SECONDS, NotReady
from pyetcd.pb import rpc_pb2

from ...response_checker import ResponseChecker
from ...targets.server_process import ServerProcess
from ...wire.client import ResponseT, close_channel, connect
from ...wire.probe_endpoint import call_rpc
from .exit_reason import extract_exit_reason
from .network import Machine
from .provisioning import MemberSandbox

SHORT_LOG = ("--snapshot-count=1000", "--snapshot-catchup-entries=100")
"""Flags that make a lagging member need a snapshot sooner. A server gets only those that its help text lists."""
SHORT_LOG_ENTRIES, USUAL_LOG_ENTRIES = 1200, 6200  # without the second flag, etcd keeps 5,000 entries
FULL_DISK = re.compile("no space left on device|disk is full", re.IGNORECASE)
HELP_SECONDS = 60.0


class Node(ServerProcess):
    """One member of the cluster under test, which runs in its own sandbox.

    Signals go to the member's entire process group, because the server command may be a script that starts the server.
    """

    process_group = 0

    def __init__(self, command: str | Sequence[str], sandbox: MemberSandbox) -> None:
        super().__init__(command, sandbox.folder)
        self.name, self.sandbox, self.id = sandbox.folder.name, sandbox, 0
        self.host = sandbox.machine.address if sandbox.machine else self.host
        self.data_dir = (sandbox.disk.path if sandbox.disk else sandbox.folder) / "data"
        self.advertised = Advertised(self.url, self.peer_url)
        self.channel = connect(self.endpoint)
        self.checker = ResponseChecker(kubernetes=True)  # Each round installs its own.
        self.pauses: list[tuple[float, float]] = []  # start and end of each SIGSTOP
        self._initial_cluster = ""

    @property
    def machine(self) -> Machine:
        assert self.sandbox.machine is not None
        return self.sandbox.machine

    def configure(self, state: str, members: Sequence[Node]) -> None:
        """Set the flags for a cluster of ``members``. ``state`` is the initial cluster state, "new" or "existing"."""
        self._initial_cluster = ",".join(f"{member.name}={member.peer_url}" for member in members)
        self.flags = (
            f"--name={self.name}",
            f"--initial-cluster={self._initial_cluster}",
            f"--initial-cluster-state={state}",
        )
        if len(members) > 1 and not self.has_placeholders:
            self.flags += _short_log_flags(self.command)

    @property
    def entries_until_snapshot(self) -> int:
        """The number of Raft log entries that a peer must miss before it needs a snapshot from this member."""
        return SHORT_LOG_ENTRIES if set(SHORT_LOG) <= set(self.flags) else USUAL_LOG_ENTRIES

    @property
    def election_seconds(self) -> float:
        """The member's election timeout in seconds, from ``--election-timeout`` or else etcd's default."""
        timeouts = re.findall(r"-election-timeout[= ](\d+)", " ".join(self.command))
        return int(timeouts[-1]) / 1000 if timeouts else 1.0

    def placeholders(self) -> dict[str, object]:
        return {**super().placeholders(), "name": self.name, "cluster": self._initial_cluster}

    def arguments(self) -> list[str]:
        return [*(self.machine.prefix if self.sandbox.machine else ()), *super().arguments()]

    # -- requests, which raise grpc.RpcError -------------------------------------------------------------------------

    def call(
        self, path: str, request: Message, response_type: type[ResponseT], timeout: float = 10, token: str = ""
    ) -> ResponseT:
        response = call_rpc(self.channel, path, request, response_type, token=token, timeout=timeout)
        self.checker.check(request, response)
        return response

    def get(self, key: bytes = b"x", timeout: float = 2) -> rpc_pb2.RangeResponse:
        return self.call("KV/Range", rpc_pb2.RangeRequest(key=key), rpc_pb2.RangeResponse, timeout)

    def put(self, key: bytes, value: bytes = b"", token: str = "") -> int:
        """Put a key through this member, and return the resulting revision."""
        request = rpc_pb2.PutRequest(key=key, value=value)
        return self.call("KV/Put", request, rpc_pb2.PutResponse, 3, token).header.revision

    def status(self, timeout: float = 2) -> rpc_pb2.StatusResponse:
        return self.call("Maintenance/Status", rpc_pb2.StatusRequest(), rpc_pb2.StatusResponse, timeout)

    def keep_alive(self, lease: int, timeout: float = 10) -> rpc_pb2.LeaseKeepAliveResponse | None:
        """Renew a lease once.  Return None if the server ends the stream without a response."""
        request = rpc_pb2.LeaseKeepAliveRequest(ID=lease).SerializeToString()
        call = self.channel.stream_stream("/etcdserverpb.Lease/LeaseKeepAlive")(iter([request]), timeout=timeout)
        try:
            return next(map(rpc_pb2.LeaseKeepAliveResponse.FromString, call), None)
        finally:
            call.cancel()

    def compact(self, revision: int, *, physical: bool = False) -> None:
        request = rpc_pb2.CompactionRequest(revision=revision, physical=physical)
        self.call("KV/Compact", request, rpc_pb2.CompactionResponse)

    def transfer_leadership(self, successor: Node) -> None:
        """Transfer leadership from this member to ``successor``."""
        request = rpc_pb2.MoveLeaderRequest(targetID=successor.id)
        self.call("Maintenance/MoveLeader", request, rpc_pb2.MoveLeaderResponse)

    def defragment(self) -> None:
        self.call("Maintenance/Defragment", rpc_pb2.DefragmentRequest(), rpc_pb2.DefragmentResponse, 60)

    # -- process lifecycle -------------------------------------------------------------------------------------------

    def check_running(self) -> None:
        """Restart the member if it exited because of a full disk. Raises NotReady if it exited for another reason."""
        if self.process is None or (status := self.process.poll()) is None:
            return
        log = self.log_text(self.log_start)
        if not FULL_DISK.search(log):
            raise NotReady(f"member {self.name} exited with status {status}", extract_exit_reason(log))
        self.launch()

    def signal(self, number: signal.Signals) -> None:
        if self.process is not None and self.process.returncode is None:  # the PID cannot have been reused yet
            with suppress(ProcessLookupError, PermissionError):
                os.killpg(self.pid, number)

    def kill(self) -> int:
        self.signal(signal.SIGKILL)
        return super().kill()

    def _terminate(self) -> None:
        self.signal(signal.SIGTERM)

    def _ended(self) -> int:
        group, status = self.pid, super()._ended()
        _wait_for_group(group)
        return status

    def delete_data(self) -> None:
        shutil.rmtree(self.data_dir, ignore_errors=True)

    def close(self) -> None:
        super().close()
        close_channel(self.channel)
        self.delete_data()
        self.log.unlink(missing_ok=True)


def _wait_for_group(group: int) -> None:
    """Wait until all processes in a process group have exited, and kill those that remain after STOP_SECONDS."""
    # Waiting for the server command alone is not enough. If that command is a script, its child processes can hold the
    # ports and the disk after the script has exited.
    end = time.monotonic() + STOP_SECONDS
    with suppress(ProcessLookupError, PermissionError):
        while time.monotonic() < end:
            with suppress(ChildProcessError):
                os.waitpid(-group, os.WNOHANG)  # orphans become children of PID 1 of the namespace
            os.killpg(group, 0)
            time.sleep(0.01)
        os.killpg(group, signal.SIGKILL)


@cache
def _short_log_flags(command: tuple[str, ...]) -> tuple[str, ...]:
    try:
        done = subprocess.run([*command, "--help"], capture_output=True, text=True, timeout=HELP_SECONDS)
    except (OSError, subprocess.TimeoutExpired):
        return ()
    return tuple(flag for flag in SHORT_LOG if flag.partition("=")[0] in done.stdout + done.stderr)
