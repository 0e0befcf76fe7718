"""Prevent two servers from accepting writes after a user copies a migrated data directory.

After the cutover, the state file in the data directory allows the server to accept writes. A copy of the directory
contains the same state file. Without a check, servers on both directories would accept writes.

To show that it is running, the active server keeps renewing a lease in the old cluster. At startup, a server observes
that lease for a few seconds, and refuses to start if another process is renewing the lease. A lease is used instead of
a key, because writing a key would change the old cluster's revision.

A server skips the check if it restarts on the same directory and the machine has not rebooted. The new process holds
the lock on the data directory, which proves that the previous process has exited.
"""

from __future__ import annotations

import os
import threading
import time
from contextlib import suppress
from pathlib import Path

import grpc
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.client import ClusterClient
from pyetcd.remote_cluster.leases import GRANT, REVOKE, TIME_TO_LIVE

from ..engine.leases import primary_lease_id, renew_leases
from ..errors import MigrateError
from ..state.state_file import StateFile
from ..state.states import State

TTL = 30
RENEW_SECONDS = 1.5  # long enough that an observer sees the TTL, in whole seconds, drop and rise again
WATCH_SECONDS = 6.0
POLL_SECONDS = 0.2
TIMEOUT_SECONDS = 1.0
BOOT = Path("/proc/sys/kernel/random/boot_id")


class PrimaryLease:
    """A lease that prevents two copies of the migrated pyetcd server from accepting writes at the same time.

    After the cutover, the pyetcd server keeps renewing this lease in the migration's source cluster. If a second
    process starts on a copy of the server's data directory, that process computes the same lease ID. The second process
    then sees the renewals and refuses to start.
    """

    def __init__(self, source: ClusterClient, state_file: StateFile) -> None:
        self.source = source
        self.state_file = state_file
        self._lock = threading.Lock()
        self._ended = 0  # a lease that was given up and must not be granted again

    @property
    def lease_id(self) -> int:
        """The ID of the lease that the new member keeps alive in the source cluster after the cutover.

        The ID is computed from the value of the migration's lock key, although that key is not attached to the lease.
        (The lock key keeps other migrations of the source cluster from cutting over.) The ID is 0 if the state file
        records no lock.
        """
        return primary_lease_id(self.state_file.get("claim"))

    def check_no_other_primary(self) -> None:
        """Check at startup that no other process is accepting writes with a copy of this data directory.

        After the cutover, the process that accepts writes keeps renewing a lease in the source cluster. Raises
        MigrateError if that lease is being renewed and this member is about to accept writes too. If the source cluster
        is unreachable, the check passes.
        """
        home = self._directory_identity()
        takes_writes = self.state_file.state is State.REVERSING
        if takes_writes and self.lease_id and self.state_file.get("home") != home and self._is_renewed():
            raise MigrateError(
                f"the member {self.state_file.get('claim')['name']} is already running and accepting writes. That "
                f"member uses another copy of the data directory {self.state_file.data_dir}. Stop the running member "
                "first"
            )
        if self.state_file.path.exists():
            with suppress(OSError):  # without this record, the next start observes the lease for a few seconds
                self.state_file.save(home=home)

    def renew(self) -> None:
        """Renew the lease that marks this process as running.

        If the request fails, the error is ignored.

        Call this method every RENEW_SECONDS seconds.
        """
        # If the old cluster has a problem, replication to that cluster also fails and reports the problem.
        with self._lock, suppress(grpc.RpcError, MigrateError):
            if self.lease_id not in (0, self._ended) and self.state_file.state is State.REVERSING:
                self._grant_or_renew()

    def _grant_or_renew(self) -> None:
        cluster = self._short_timeout_client()
        if _seconds_left(cluster, self.lease_id) is None:
            cluster.call(GRANT, rpc.LeaseGrantRequest(ID=self.lease_id, TTL=TTL), rpc.LeaseGrantResponse.FromString)
        else:
            renew_leases(cluster, [self.lease_id], TIMEOUT_SECONDS)

    def revoke(self, seconds: float) -> None:
        """Revoke the lease. If the old cluster does not respond within ``seconds``, the lease expires instead."""
        if self.lease_id:
            work = threading.Thread(target=self._revoke, name="revoking the primary lease", daemon=True)
            work.start()
            work.join(seconds)

    def _revoke(self) -> None:
        with self._lock, suppress(grpc.RpcError, MigrateError):
            if self.lease_id in (0, self._ended):
                return
            self._ended = self.lease_id
            cluster = self._short_timeout_client()
            if _seconds_left(cluster, self.lease_id) is not None:
                cluster.call(REVOKE, rpc.LeaseRevokeRequest(ID=self.lease_id), rpc.LeaseRevokeResponse.FromString)

    def _short_timeout_client(self) -> ClusterClient:
        """Return a client for the migration's source cluster, with a request timeout of TIMEOUT_SECONDS.

        Raises WrongCluster if the source's endpoint now belongs to a different cluster or to a cluster that cannot be
        identified.
        """
        self.source.identity.check_still_same()
        return self.source.for_endpoint(self.source.endpoint, TIMEOUT_SECONDS)

    def _directory_identity(self) -> list[str | int]:
        """Return the identity of the migration's state directory: the machine's boot ID, the device and the inode.

        A copy of the directory has a different identity.
        """
        self.state_file.state_dir.mkdir(mode=0o700, parents=True, exist_ok=True)
        found = os.stat(self.state_file.state_dir)
        return [BOOT.read_text().strip() if BOOT.exists() else "", found.st_dev, found.st_ino]

    def _is_renewed(self) -> bool:
        """Return whether another process is renewing this lease in the old cluster.

        A renewal means that another instance of the migrated server is already running. Return False if the old
        cluster is unreachable.
        """
        # A renewal shows as an increase in the remaining TTL.
        deadline, lowest = time.monotonic() + WATCH_SECONDS, TTL + 1
        with suppress(grpc.RpcError, MigrateError):
            cluster = self._short_timeout_client()
            while time.monotonic() < deadline and (remaining := _seconds_left(cluster, self.lease_id)) is not None:
                if remaining > lowest:
                    return True
                lowest = remaining
                time.sleep(POLL_SECONDS)
        return False


def _seconds_left(cluster: ClusterClient, lease: int) -> int | None:
    """Return the remaining TTL of a lease, or None if the lease does not exist."""
    response = cluster.call(TIME_TO_LIVE, rpc.LeaseTimeToLiveRequest(ID=lease), rpc.LeaseTimeToLiveResponse.FromString)
    return int(response.TTL) if response.grantedTTL > 0 else None
