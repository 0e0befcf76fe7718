"""``status`` checks the proxy that a switch has saved, even if that switch was undone."""

from types import SimpleNamespace

import pytest
from pyetcd.migrate.state.states import State
from pyetcd.migrate.switch.proxy_control import Proxies
from pyetcd.migrate.switch.routing import proxy_problem, proxy_problem_after_route

SAVED, CURRENT = "http://old:2379", "http://new:2379"


@pytest.mark.parametrize(
    ("switches", "is_held", "expected"),
    [
        ({}, False, ""),
        ({}, True, "the proxy holds its clients"),
        ({"rollback": {"at": 1}}, False, f"the proxy routes to {CURRENT}"),
    ],
)
def test_changed_route_is_a_problem_only_after_a_committed_switch(monkeypatch, switches, is_held, expected):
    members = {SAVED: {"problem": "refused", "member_id": ""}, CURRENT: {"problem": "", "member_id": "a"}}
    report = {"route": [CURRENT], "held": is_held, "serving": True, "members": members}
    monkeypatch.setattr(Proxies, "check", lambda *_: ({"": report}, []))
    entries = {"routing": {"proxy": "etcd-proxy", "proxy_hosts": "", "source": [SAVED]}, **switches}
    assert proxy_problem(SimpleNamespace(state=State.FOLLOWING, get=entries.get)).partition(". ")[0] == expected


@pytest.mark.parametrize(
    ("problems", "expected"),
    [
        ([""], ""),
        (["timed out", ""], ""),
        (["timed out", "refused"], f"the proxy cannot use the primary: {CURRENT} (refused)"),
    ],
)
def test_problem_after_a_route_is_reported_only_if_the_second_check_fails_too(monkeypatch, problems, expected):
    state = {"route": [CURRENT], "held": False, "serving": True}
    reports = iter({**state, "members": {CURRENT: {"problem": each, "member_id": "a"}}} for each in problems)
    monkeypatch.setattr(Proxies, "check", lambda *_: ({"": next(reports)}, []))
    entries = {"routing": {"proxy": "etcd-proxy", "proxy_hosts": "", "source": [CURRENT]}, "rollback": {"at": 1}}
    problem = proxy_problem_after_route(SimpleNamespace(state=State.FOLLOWING, get=entries.get))
    assert problem.partition(". ")[0] == expected
