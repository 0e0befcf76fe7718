"""Every failure of a snapshot installation reaches the member, which then stops."""

from operator import attrgetter
from unittest.mock import Mock

import pytest

from pyetcd.base.log_interface import NO_LOG
from pyetcd.server.peers.snapshot_installer import SnapshotInstaller
from pyetcd.state.mvcc.index import Index
from pyetcd.state.mvcc.memory_backend import MemoryBackend
from pyetcd.storage.worker_thread import SteppedWorker

STEPS = "state.read state.save wal.save_snapshot state.accept state.activate member.auth.load checkpoints.reset_to"


@pytest.mark.parametrize("step", STEPS.split())
def test_exception_in_any_step_is_passed_to_the_caller(step):
    parts, worker, results, error = Mock(), SteppedWorker(), [], RuntimeError(step)
    parts.state.read.return_value = Index(MemoryBackend()), None
    parts.wal.save_snapshot.side_effect = lambda record, before, done: worker.submit(bool, done)
    attrgetter(step)(parts).side_effect = error
    arguments = parts.member, parts.compactor, parts.compactor, parts.wal, parts.checkpoints, worker, NO_LOG
    SnapshotInstaller(*arguments, lambda record: parts.state).install(b"", results.append)
    worker.close()
    assert results == [error]
