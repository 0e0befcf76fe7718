"""Failures during a cutover from kine. The tests replace the replication with a mock."""

from contextlib import suppress
from threading import Event
from types import SimpleNamespace
from unittest.mock import Mock

import pytest
from pyetcd.migrate.background_task_names import MIRROR
from pyetcd.migrate.cutover.kine_cutover import cut_over_from_kine
from pyetcd.migrate.cutover.operation_mutex import OperationLock
from pyetcd.migrate.errors import MigrateError
from pyetcd.migrate.states import State

from pyetcd.remote_cluster.recent_errors import ErrorTracker


@pytest.mark.parametrize(
    ("stall", "advice"),
    [(None, "raise --max-pause"), (OSError("No space left"), "replication is stalled: No space left. Fix that")],
)
def test_cutover_that_times_out_is_undone_and_reports_the_cause(stall, advice):
    replication = Mock()
    replication.source.revision.return_value = 9
    replication.member.revision = 8
    replication.state_file.state = State.FOLLOWING
    replication.replicator.errors = ErrorTracker(Mock())
    if stall:
        replication.replicator.errors.mark_stalled(MIRROR, stall)
    with pytest.raises(MigrateError, match=f"did not reach revision 9 in time.* {advice}"):
        cut_over_from_kine(replication, SimpleNamespace(max_pause=0.0), fence=Mock())
    replication.undo_cutover.assert_called_once_with()


def test_cutover_retries_if_enabling_writes_on_the_new_member_fails():
    accepts_writes = Event()

    def fail_once(remaining):
        replication.member.accept_writes = lambda remaining: accepts_writes.set()
        raise TimeoutError

    replication = Mock(lock=OperationLock(ErrorTracker(Mock())))
    replication.source.revision.return_value = replication.member.revision = 9
    replication.member.leases.return_value = {}
    replication.member.accept_writes = fail_once
    report = cut_over_from_kine(replication, SimpleNamespace(max_pause=60.0, fence="command"), fence=Mock())
    assert report["revision"] == 9
    assert accepts_writes.wait(60)
    replication.undo_cutover.assert_not_called()


@pytest.mark.parametrize("client_writes", [False, True])
def test_rising_revision_aborts_the_cutover_only_if_a_client_caused_it(client_writes):
    def next_revision():
        replication.member.revision += 1
        replication.replicator.lag.written_at += client_writes
        return replication.member.revision

    replication = Mock(**{"member.revision": 9, "member.leases.return_value": {}, "replicator.lag.written_at": 1})
    replication.source.revision = next_revision
    with suppress(MigrateError):
        cut_over_from_kine(replication, SimpleNamespace(max_pause=60.0, fence="command"), fence=Mock())
    assert replication.state_file.commit_state.called is not client_writes
