"""Require upstream etcd, etcdctl and the Raft extension for all cluster tests."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.clusters.cluster import RELEASES
from tests.upstream_tools import require_raft_extension, require_tool

FOLDER = Path(__file__).parent


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Run only in ``make test-all``: etcd-only clusters, and every mixed cluster of a test except the first."""
    first_mixed: dict[str, str] = {}
    for item in items:
        kinds = getattr(getattr(item, "callspec", None), "params", {}).get("kinds")
        if kinds and set(kinds) != {"p"} and FOLDER in item.path.parents:
            test = item.nodeid.partition("[")[0]
            if set(kinds) <= set(RELEASES) or first_mixed.setdefault(test, kinds) != kinds:
                item.add_marker(pytest.mark.all)


@pytest.fixture(autouse=True)
def programs() -> None:
    require_tool("etcd")
    require_tool("etcdctl")
    require_raft_extension()
