"""Apply ``--overwrite`` to a source that the check before the member's start could not tell from the original.

A restored source keeps its cluster ID and the revisions of its old keys. Only a comparison with the running member
reveals the restore.
"""

from __future__ import annotations

from contextlib import suppress

import grpc
from pyetcd.remote_cluster.client import RANGE
from pyetcd.remote_cluster.errors import ClusterUnavailable, WrongCluster
from pyetcd.remote_cluster.supervised_thread import RETRY_INTERVAL_SECONDS, SupervisedThread

from ...background_task_names import OVERWRITE_CHECK
from ...state.states import State
from .copy.prepare_data_dir import DataDirPreparer
from .replication_direction import Replication


class OverwriteCheck(SupervisedThread):
    """Restarts the migration with the cluster at ``--from`` if that cluster fails its first complete verification.

    The task runs once and does not wait out an outage, so a standby keeps its data if the source is replaced later.
    """

    def __init__(self, replication: Replication, preparer: DataDirPreparer) -> None:
        super().__init__(OVERWRITE_CHECK, self._check, replication.errors, interval=RETRY_INTERVAL_SECONDS)
        self._replication = replication
        self._preparer = preparer

    def _check(self) -> None:
        try:
            if self._applies() and (problem := self._find_restore()):
                self._start_over(problem)
        finally:
            self.stop()

    def _find_restore(self) -> WrongCluster | None:
        """Return why the cluster that responded at startup differs from the member, or None."""
        source, identity = self._replication.source, self._preparer.identity
        for endpoint in self._preparer.recognized_endpoints:
            with suppress(grpc.RpcError, ClusterUnavailable, WrongCluster):  # Replication reports these failures.
                cluster = source.for_endpoint(endpoint)
                cluster.revision()  # The verification could miss an outage while it waits behind other threads.
                try:
                    identity.check_request(endpoint, RANGE)
                except WrongCluster as problem:
                    # A cluster that contradicts the facts from the startup check was replaced after that check.
                    identity.check_connection(cluster)
                    return problem if cluster.revision() >= identity.revision else None
                return None
        return None

    def _applies(self) -> bool:
        """Return False after a cutover, because the member then has writes that no copy may replace."""
        return self._replication.state_file.state is State.FOLLOWING

    def _start_over(self, problem: WrongCluster) -> None:
        replication = self._replication
        with replication.lock.mutex:
            if not self._applies():
                return
            try:
                replication.replicator.stop()
                self._preparer.switch_source(problem)
            finally:  # After a failure, the next start repeats the check.
                replication.replicator.resync.restart()
