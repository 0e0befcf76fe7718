"""docs/concepts/security.md names a test for each advisory, and each of those tests must exist."""

from __future__ import annotations

import re

from tests.upstream_tools import ROOT


def test_every_test_cited_for_a_security_advisory_exists() -> None:
    named = re.findall(r"<!-- (tests/[\w/]+\.py)::(\w+) -->", (ROOT / "docs/concepts/security.md").read_text())
    assert len(named) > 20
    missing = [name for path, name in named if f"def {name}(" not in (ROOT / path).read_text()]
    assert not missing
