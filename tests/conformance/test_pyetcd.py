"""The conformance suite on pyetcd: every recorded case, and random requests compared with upstream etcd.

``make duel`` runs 200,000 random steps.
"""

from __future__ import annotations

import os
from pathlib import Path

import pytest
from pyetcd.conformance.cli import main

from tests.conformance.recorded_cases import assert_passes_recorded_cases
from tests.conformance.server_commands import NO_CACHE, SMALL_CACHE, pyetcd_command
from tests.plugins.hangs import LONG_TIMEOUT
from tests.upstream_tools import are_tools_required, has_raft_extension, require_tool
from tests.variants import further


@pytest.mark.timeout(LONG_TIMEOUT)  # The cases start about 100 servers, which takes minutes on a busy machine.
@pytest.mark.parametrize("servers", ["shared", further("separate")])
def test_pyetcd_passes_every_recorded_case(servers: str, tmp_path: Path) -> None:
    """Multi-node cases run only if the Raft extension is built, as it is in CI."""
    alone = not has_raft_extension() and not are_tools_required()
    skipped = ["--skip", "members"] if alone else []
    cache = SMALL_CACHE if os.environ.get("PYETCD_UNDER_TEST") else NO_CACHE  # Each of the two CI passes checks one.
    assert_passes_recorded_cases(pyetcd_command(cache), tmp_path, *skipped, servers=[servers])


@pytest.mark.all
@pytest.mark.parametrize("seed", [100, further(101), further(102)])
def test_pyetcd_and_etcd_give_the_same_responses_to_random_requests(
    seed: int, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    official = f"{require_tool('etcd')} --log-level=error --unsafe-no-fsync"
    arguments = ["--seed", str(seed), "--seeds", "1", "--steps", "1500", "--save", str(tmp_path)]
    flags = {100: [SMALL_CACHE], 101: [NO_CACHE], 102: []}[seed]
    code = main(["duel", "--reference", official, "--endpoint", pyetcd_command(*flags), *arguments])
    assert code == 0, "\n".join([capsys.readouterr().err, *(each.read_text() for each in tmp_path.iterdir())])
