"""``--overwrite`` applies only to the cluster that responded when the mirror started."""

from itertools import repeat
from unittest.mock import MagicMock, Mock

import pytest
from pyetcd.migrate.methods.mirror.overwrite_check import OverwriteCheck
from pyetcd.migrate.state.states import State

from pyetcd.remote_cluster.errors import ClusterUnavailable, WrongCluster

DOWN, DIFFERENT = ClusterUnavailable("down"), WrongCluster("different")
STARTUP_REVISION = 1000


@pytest.mark.parametrize(
    ("verifications", "contradiction", "revision", "starts_over"),
    [
        pytest.param([None], None, STARTUP_REVISION, False, id="unchanged"),
        pytest.param([DIFFERENT], None, STARTUP_REVISION, True, id="restored"),
        pytest.param([DOWN, DIFFERENT], None, STARTUP_REVISION, True, id="restored-with-a-dead-member"),
        pytest.param([DOWN], None, STARTUP_REVISION, False, id="outage"),
        pytest.param([DIFFERENT], None, DOWN, False, id="restored-during-an-outage"),
        pytest.param([DIFFERENT], None, 1, False, id="emptied-after-startup"),
        pytest.param([DIFFERENT], DIFFERENT, STARTUP_REVISION, False, id="replaced-after-startup"),
    ],
)
def test_check_runs_once_and_copies_only_a_source_restored_before_startup(
    verifications, contradiction, revision, starts_over
):
    identity = Mock(revision=STARTUP_REVISION)
    identity.check_request.side_effect, identity.check_connection.side_effect = verifications, contradiction
    preparer = Mock(identity=identity, recognized_endpoints=[f"m{n}:2379" for n in range(len(verifications))])
    replication = MagicMock(state_file=Mock(state=State.FOLLOWING), source=Mock(identity=identity))
    replication.source.for_endpoint().revision.side_effect = repeat(revision)

    check = OverwriteCheck(replication, preparer)
    check._check()

    assert identity.check_request.called is (revision is not DOWN)
    assert check.stopped.is_set()
    assert preparer.switch_source.called is starts_over
