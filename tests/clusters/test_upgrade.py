"""The rolling upgrade of docs/guides/upgrades.md, to the same version; ``make upgrade`` starts from an earlier one."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.clusters.cluster import Cluster
from tests.doc_pages import blocks
from tests.servers import command_under_test
from tests.upgrades import rolling


@pytest.mark.all
def test_rolling_upgrade_succeeds_under_load(tmp_path: Path) -> None:
    with Cluster("ppp", tmp_path) as cluster:
        assert rolling.roll(cluster, "to the same", command_under_test(), seconds=0.5)


def test_upgrade_guide_shows_the_tested_commands() -> None:
    (commands,) = blocks("guides/upgrades.md", "sh", "Rolling upgrade")
    assert commands.splitlines() == [f"etcdctl {command}" for command in (rolling.HEALTH, rolling.SNAPSHOT)]
