"""Every status code that an HTTP handler uses has a reason phrase, without which the response cannot be sent."""

import re

from pyetcd.api.http.response_writer import REASONS
from tests.upstream_tools import ROOT


def test_every_http_status_code_used_on_the_peer_port_has_a_reason_phrase():
    source = (ROOT / "pyetcd" / "api" / "http" / "peer_port.py").read_text(encoding="utf-8")
    used = set(map(int, re.findall(r"[( ]([245]\d\d)[,)]", source)))
    assert {408, 413} <= used <= REASONS.keys()
