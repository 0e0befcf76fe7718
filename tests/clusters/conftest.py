"""Require upstream etcd, etcdctl and the Raft extension for all cluster tests."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.upstream_tools import require_raft_extension, require_tool

FOLDER = Path(__file__).parent


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Mark mixed clusters as long.

    The release check gets the clusters without pyetcd, which only validate a test. If ``kinds`` is a test's only
    parameter, the release check also gets every mixed cluster after the first.
    """
    first_mixed: dict[str, str] = {}
    for item in items:
        parameters = getattr(getattr(item, "callspec", None), "params", {})
        kinds, test = parameters.get("kinds"), item.nodeid.partition("[")[0]
        if kinds and set(kinds) != {"p"} and FOLDER in item.path.parents:
            item.add_marker(pytest.mark.all)
            if "p" not in kinds or (len(parameters) == 1 and first_mixed.setdefault(test, kinds) != kinds):
                item.add_marker(pytest.mark.release)


@pytest.fixture(autouse=True)
def programs() -> None:
    require_tool("etcd")
    require_tool("etcdctl")
    require_raft_extension()
