"""The clusters of a run. The migration reaches them through proxies, and the application connects directly."""

from __future__ import annotations

import subprocess
from collections.abc import Iterable, Sequence
from pathlib import Path
from random import Random

from pyetcd.launch.etcd_cluster import start_members
from pyetcd.launch.etcd_process import identity_flags
from pyetcd.launch.ports import free_port
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.testing import Etcd
from tests.migrate.guarantees.application import LONG_TTL, PREFIX, key_range
from tests.migrate.guarantees.relay import Relay
from tests.migrate.guarantees.session import PATIENCE_SECONDS, Session
from tests.migrate.source_clusters import three_member_cluster
from tests.servers import LOW_BCRYPT_COST, command_under_test
from tests.upstream_tools import require_tool

PASSWORD = "test-password"
LARGE_REQUESTS = "--max-request-bytes=3000000"
ELECTION_MS = 2500  # etcd raises TTLs to 1.5 times this value, and SHORT_TTL must not change


class Cluster:
    """The base class of the clusters. ``root`` is an administrator's connection."""

    def __init__(self, endpoints: Sequence[str]) -> None:
        self.endpoints = endpoints
        self.endpoint = endpoints[0]
        self.proxies = [Relay(endpoint) for endpoint in endpoints]
        self.root = Session(self.endpoint, "root", PASSWORD)

    @property
    def urls(self) -> str:
        return ",".join(f"http://{proxy.endpoint}" for proxy in self.proxies)

    def allow_failover(self) -> None:
        """Give a single node a second address, which stands in for another member."""
        if len(self.proxies) == 1:
            self.proxies.append(Relay(self.endpoint))

    def close(self) -> None:
        self.root.close()
        for proxy in self.proxies:
            proxy.close()

    def enable_authentication(self) -> None:
        for name in ("root", "app"):
            self.root.ensure("Auth/UserAdd", rpc.AuthUserAddRequest(name=name, password=PASSWORD))
            self.root.ensure("Auth/RoleAdd", rpc.AuthRoleAddRequest(name=name))
            self.root.ensure("Auth/UserGrantRole", rpc.AuthUserGrantRoleRequest(user=name, role=name))
        permission = {"permType": "READWRITE", **key_range(PREFIX)}
        self.root.ensure("Auth/RoleGrantPermission", rpc.AuthRoleGrantPermissionRequest(name="app", perm=permission))
        self.root.ensure("Auth/AuthEnable", rpc.AuthEnableRequest())

    def save_snapshot(self, file: Path) -> int:
        with self.root.stream("Maintenance/Snapshot", rpc.SnapshotRequest(), rpc.SnapshotResponse) as responses:
            return file.write_bytes(b"".join(response.blob for response in responses))


def _restore(program: Sequence[str], snapshot: Path, data_dir: Path, flags: Iterable[str]) -> None:
    command = [*program, "snapshot", "restore", str(snapshot), f"--data-dir={data_dir}", *flags]
    done = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_SECONDS)
    assert done.returncode == 0, done.stderr


class InProcessCluster(Cluster):
    """A single pyetcd node in this process."""

    def __init__(self, folder: Path, *flags: str) -> None:
        peer = f"http://127.0.0.1:{free_port()}"
        self._identity = identity_flags("etcd", {"etcd": peer})
        self._data_dir = folder
        self._server = Etcd(folder, flags=(*self._identity, f"--listen-peer-urls={peer}", LOW_BCRYPT_COST, *flags))
        super().__init__([self._server.endpoint])

    def start(self, snapshot: Path | None = None) -> None:
        if snapshot:
            _restore(command_under_test(), snapshot, self._data_dir, self._identity)
        self._server.start()

    def close(self) -> None:
        super().close()
        self._server.close()

    def stop(self) -> None:
        self._server.stop()

    def restart_member(self, random: Random) -> None:
        self._server.restart()

    def expire(self, leases: Iterable[int]) -> None:
        self._server.advance(LONG_TTL + 10)


class UpstreamCluster(Cluster):
    """Three members of upstream etcd."""

    def __init__(self, folder: Path, *flags: str, program: str = "etcd") -> None:
        self.members = three_member_cluster(require_tool(program), folder, election_ms=ELECTION_MS)
        super().__init__([member.endpoint for member in self.members])
        for member, proxy in zip(self.members, self.proxies, strict=True):
            # The migration fails over to advertised URLs, so a member's own address would let it bypass the faults.
            member.flags += (f"--advertise-client-urls=http://{proxy.endpoint}", LOW_BCRYPT_COST, *flags)

    def start(self, snapshot: Path | None = None) -> None:
        for member in self.members if snapshot else ():
            identity = (flag for flag in member.flags if flag.startswith(("--name", "--initial")))
            _restore([str(require_tool("etcdutl"))], snapshot, member.data_dir, identity)
        start_members(self.members)

    def close(self) -> None:
        super().close()
        self.stop()

    def stop(self) -> None:
        for member in self.members:
            member.kill()

    def restart_member(self, random: Random) -> None:
        member = random.choice(self.members)
        member.kill()
        member.start()

    def expire(self, leases: Iterable[int]) -> None:
        """Revoke the leases, which is what etcd's leader does when they expire."""
        for lease in leases:
            self.root.ensure("Lease/LeaseRevoke", rpc.LeaseRevokeRequest(ID=lease), done="lease not found")
