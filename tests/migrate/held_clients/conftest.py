import os

import pytest

from tests.upstream_tools import ROOT, are_tools_required

CURRENT_HAPROXY = ROOT / ".peers" / "haproxy" / "trixie" / "bin"


@pytest.fixture
def current_haproxy(monkeypatch):
    """Prefer Debian 13's HAProxy, which cancels unfinished streams, to the system's version."""
    if os.environ.get("PYETCD_HAPROXY_FROM_PATH"):
        return
    if (CURRENT_HAPROXY / "haproxy").exists():
        monkeypatch.setenv("PATH", str(CURRENT_HAPROXY), prepend=os.pathsep)
    elif are_tools_required():
        pytest.fail("Debian 13's HAProxy is not unpacked: run `make current-haproxy`")
