"""Run the procedures of docs/guides/clustering.md."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.doc_pages import blocks
from tests.docs.shell import START_WITH_KEY, STOP, commands, run_on_free_ports
from tests.upstream_tools import require_tool

pytestmark = pytest.mark.all

PAGE = "guides/clustering.md"


def test_second_voter_can_be_added_to_a_server_that_started_with_the_default_peer_url(tmp_path: Path) -> None:
    require_tool("etcdctl")
    update, restart = blocks(PAGE, "sh", "Prepare a single node for more members")
    check = "etcdctl --endpoints=10.0.0.4:2379 get greeting --print-value-only\netcdctl member list\n"
    script = START_WITH_KEY + update + STOP + restart + commands(PAGE, "Add a member") + check
    output = run_on_free_ports(script, tmp_path).splitlines()
    assert output[-3] == "hello"
    assert all(", started, " in member and member.endswith(", false") for member in output[-2:])
