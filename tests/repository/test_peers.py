"""A missing upstream tool skips a test, or fails the test when .ci/run requires all tools."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests import peers


@pytest.fixture
def no_peers(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setattr(peers, "FOLDER", tmp_path)


@pytest.mark.usefixtures("no_peers")
def test_a_missing_peer_skips(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("PYETCD_REQUIRE_TOOLS", raising=False)
    monkeypatch.setenv("CI", "true")
    with pytest.raises(pytest.skip.Exception, match="make peers"):
        peers.need("etcd")


@pytest.mark.usefixtures("no_peers")
def test_a_missing_peer_fails_when_tools_are_required(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PYETCD_REQUIRE_TOOLS", "1")
    with pytest.raises(pytest.fail.Exception, match="make peers"):
        peers.need("etcd")
