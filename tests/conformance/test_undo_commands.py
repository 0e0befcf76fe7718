"""Before a step blocks the other clients of a running server, the run prints a command that undoes the step."""

from unittest.mock import Mock

from pyetcd.conformance.case_format.parse import parse_step
from pyetcd.conformance.targets.external import server


def test_conformance_run_prints_a_new_undo_command_when_the_root_password_changes(monkeypatch):
    """The undo command disables authentication and contains the root password."""
    monkeypatch.setattr(server, "replace", Mock())
    external = server.ExternalServer(Mock(url="http://127.0.0.1:2379", credentials=Mock(ca=None)))

    def enable_auth(password):
        external.track_step(parse_step(f'Auth.UserAdd name: "root" password: "{password}"'))
        return external.track_step(parse_step("Auth.AuthEnable"))

    assert "--user=root:first auth disable" in enable_auth("first")
    assert enable_auth("first") == ""
    assert "--user=root:second auth disable" in enable_auth("second")
    assert "--user=root:first auth disable" in enable_auth("first")
