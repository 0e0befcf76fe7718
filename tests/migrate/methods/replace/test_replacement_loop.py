"""The loop of ``pyetcd migrate replace`` retries after errors, and reports a stall only while the stall lasts."""

from dataclasses import replace
from unittest.mock import Mock

import pytest
from pyetcd.migrate.errors import MigrateError
from pyetcd.migrate.methods.replace.launch import Launcher
from pyetcd.migrate.methods.replace.member_pairing import NO_ADDRESS
from pyetcd.migrate.methods.replace.membership_model import ClusterView, MemberPair
from pyetcd.migrate.methods.replace.new_member_command_line import ServerProgram
from pyetcd.migrate.methods.replace.replacement_loop import Replacement

from pyetcd.remote_cluster.recent_errors import ErrorTracker
from tests.migrate.methods.replace.fake_cluster import make_address, member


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


def test_saved_command_keeps_the_quota_if_the_only_member_stops_during_a_poll(tmp_path):
    address = make_address("p", "127.0.0.1")
    running = member(1, address, version="3.5.33", quota=9)
    stopped = replace(running, is_healthy=False, version="", quota=None)
    restarted = replace(running, version="3.7.1")
    membership = Mock(poll=Mock(side_effect=[ClusterView(1, (each,), 1) for each in (running, stopped, restarted)]))
    record = Mock(
        is_finished=False, pairs=[MemberPair(2, NO_ADDRESS, address, completes=True)], path=tmp_path / "state"
    )
    launcher = Launcher(tmp_path, "true", print)
    assert Replacement(record, membership, ServerProgram(["pyetcd"]), launcher, ErrorTracker(Mock()), print).run()
    assert "--quota-backend-bytes=9" in (tmp_path / "p.command").read_text().split()
