"""A cutover from kine that times out says why. The tests use a stand-in for the replication."""

from types import SimpleNamespace
from unittest.mock import Mock

import pytest
from pyetcd.migrate.background_task_names import MIRROR
from pyetcd.migrate.cutover.kine_cutover import cut_over_from_kine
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
    replication.journal.state = State.FOLLOWING
    replication.follower.troubles = ErrorTracker(Mock())
    if stall:
        replication.follower.troubles.stands_still(MIRROR, stall)
    with pytest.raises(MigrateError, match=f"did not reach revision 9 in time.* {advice}"):
        cut_over_from_kine(replication, SimpleNamespace(max_pause=0.0), fence=Mock())
    replication.undo_cutover.assert_called_once_with()
