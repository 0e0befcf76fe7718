"""A cluster that several conformance cases share looks new to each case."""

from unittest.mock import Mock

from pyetcd.conformance.case_format.case import Step, StepKind
from pyetcd.conformance.targets.reusable_cluster import SharedClusterSession

from tests.upstream_tools import require_tool


def test_runner_waits_for_a_reused_member_to_catch_up_before_sending_a_local_read(monkeypatch):
    session = SharedClusterSession(str(require_tool("etcd")), 3, release=Mock())
    try:
        catch_up = Mock(wraps=session._catch_up)
        monkeypatch.setattr(session, "_catch_up", catch_up)
        local_read = Step(kind=StepKind.CALL, line=1, source="", method="Lease.LeaseLeases")
        for _ in range(2):
            session.begin()
            catch_up.reset_mock()
            session.before_step(local_read, "a2")
            catch_up.assert_called_once_with(session.address_of("a2"))
            session.close()
    finally:
        session.stop()
