"""The loop of ``pyetcd migrate replace`` retries after errors, and reports a stall only while the stall lasts."""

from unittest.mock import Mock

import pytest
from pyetcd.migrate.errors import MigrateError
from pyetcd.migrate.methods.replace.replacement_loop import Replacement

from pyetcd.remote_cluster.recent_errors import ErrorTracker


@pytest.mark.parametrize("retry_error", [None, MigrateError("no leader")], ids=["retry succeeds", "retry must wait"])
def test_member_replacement_clears_its_stalled_status_after_a_temporary_error(retry_error):
    errors, stalls_before_retry = ErrorTracker(Mock()), []

    def poll():
        if membership.poll.call_count == 1:
            raise RuntimeError("unexpected")
        stalls_before_retry.extend(each["why"] for each in errors.stalls())
        replacement.stop()
        if retry_error:
            raise retry_error
        return Mock(members=[])

    membership = Mock(poll=Mock(side_effect=poll))
    replacement = Replacement(Mock(is_finished=False, pairs=[]), membership, Mock(), Mock(), errors, Mock())
    assert replacement.run() is (retry_error is None)
    assert stalls_before_retry == ["unexpected"]
    assert errors.stalls() == []
