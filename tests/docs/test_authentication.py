"""Run the procedure of docs/guides/authentication.md."""

from __future__ import annotations

from pathlib import Path

from tests.docs.shell import START, commands, run_on_free_ports
from tests.upstream_tools import require_tool


def test_tenant_can_write_only_under_its_prefix(tmp_path: Path) -> None:
    require_tool("etcdctl")
    outside = "! etcdctl --user blue:blue-password put tenants/red/color ruby 2>&1\n"
    output = run_on_free_ports(START + commands("guides/authentication.md") + outside, tmp_path)
    assert "Authentication Enabled\nOK\n" in output
    assert output.endswith("Error: etcdserver: permission denied\n")
