"""Read the users, roles and password hashes of the source cluster.

Reading the hashes requires a snapshot, because etcd's Auth API does not return password hashes.
"""

from __future__ import annotations

from threading import Lock

from pyetcd.pb.mirror_pb2 import MirroredAuth
from pyetcd.remote_cluster.client import ClusterClient
from pyetcd.remote_cluster.progress_meter import Progress
from pyetcd.remote_cluster.snapshot import download_snapshot

from ....mirror_interface import DataDirBuilder
from ....state.state_file import StateFile
from ..replication.auth_sync import auth_by_api


class AuthReader:
    """Reads the users and roles of the source cluster. The class is thread-safe."""

    def __init__(self, source: ClusterClient, state_file: StateFile, builder: DataDirBuilder, max_rate: float) -> None:
        self._source = source
        self._state_file = state_file
        self._builder = builder
        self.progress = Progress(max_rate)
        self._lock = Lock()

    def read(self) -> MirroredAuth:
        """Return the source cluster's current users and roles.

        If the source cluster runs etcd, the method reads the users and roles from a downloaded snapshot. Download
        errors are propagated.
        """
        snapshot = self._state_file.state_dir / "auth.db"
        if not self._state_file.get("is_etcd", True):
            return auth_by_api(self._source)
        # All threads download to the same file.
        with self._lock:
            try:
                self.progress.begin_phase("downloading")
                download_snapshot(self._source, snapshot, self.progress)
                return self._builder.read_auth(snapshot)
            finally:
                snapshot.unlink(missing_ok=True)
