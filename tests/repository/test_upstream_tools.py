"""A missing upstream tool skips a test, or fails the test when .ci/run requires all tools."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests import upstream_tools


@pytest.fixture
def no_peers(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setattr(upstream_tools, "TOOLS_DIRECTORY", tmp_path)


@pytest.mark.usefixtures("no_peers")
def test_missing_upstream_tool_skips_the_test(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("PYETCD_REQUIRE_TOOLS", raising=False)
    monkeypatch.setenv("CI", "true")
    with pytest.raises(pytest.skip.Exception, match="make peers"):
        upstream_tools.require_tool("etcd")


@pytest.mark.usefixtures("no_peers")
def test_missing_upstream_tool_fails_the_test_if_the_pyetcd_require_tools_variable_is_set(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setenv("PYETCD_REQUIRE_TOOLS", "1")
    with pytest.raises(pytest.fail.Exception, match="make peers"):
        upstream_tools.require_tool("etcd")
