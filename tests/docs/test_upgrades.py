"""Run the single-node procedure of docs/guides/upgrades.md. tests/clusters/test_upgrade.py runs the rolling upgrade."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.doc_pages import blocks
from tests.docs.shell import START_WITH_KEY, STOP, run_on_free_ports
from tests.upstream_tools import require_tool

pytestmark = pytest.mark.all


def test_upgraded_node_passes_the_data_directory_check_and_keeps_its_keys(tmp_path: Path) -> None:
    require_tool("etcdctl")
    snapshot, *restart = blocks("guides/upgrades.md", "sh", "Upgrade a single node")
    script = START_WITH_KEY + snapshot + STOP + "".join(restart) + "etcdctl get greeting\n"
    output = run_on_free_ports(script, tmp_path)
    assert "\nconsistent\n" in output
    assert output.endswith("greeting\nhello\n")
