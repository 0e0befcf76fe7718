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

    The task ends after that verification, so a standby keeps its data if the source is replaced later.
    """

    def __init__(self, replication: Replication, preparer: DataDirPreparer) -> None:
        super().__init__(OVERWRITE_CHECK, self._check, replication.errors, interval=RETRY_INTERVAL_SECONDS)
        self._replication = replication
        self._preparer = preparer

    def _check(self) -> None:
        source = self._replication.source
        with suppress(grpc.RpcError, ClusterUnavailable):  # Replication reports an outage.
            try:
                if self._applies():
                    source.identity.check_request(source.endpoint, RANGE)
            except WrongCluster as problem:
                self._start_over(problem)
            self.stop()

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
