"""The command ``hunt``: a server that forgets what it has acknowledged is found out, one that keeps it is not."""

from __future__ import annotations

import json
import os
import shlex
import subprocess
import sys
from pathlib import Path

import pytest
from pyetcd.conformance.hunt.known import Known
from pyetcd.conformance.hunt.site.disk import PoweredDisk
from pyetcd.conformance.hunt.site.system import SystemRefuses
from pyetcd.conformance.probe import CannotJudge

from tests.servers import our_command

HUNT = [sys.executable, "-m", "pyetcd.cli.main", "conformance", "hunt"]


@pytest.fixture
def power_cuts(tmp_path: Path) -> None:
    """Skip where this machine gives no disk whose power can be cut."""
    if os.geteuid():
        pytest.skip("mounting a disk needs root")
    try:
        PoweredDisk(tmp_path / "tried").close()
    except SystemRefuses as problem:
        pytest.skip(str(problem))


def hunt(*words: str, server: str = "", folder: Path | None = None) -> subprocess.CompletedProcess[str]:
    command = [*HUNT, "--server", server or shlex.join(our_command()), "--seconds=1", *words]
    around = {**os.environ, "TMPDIR": str(folder)} if folder else None
    return subprocess.run(command, env=around, capture_output=True, text=True, timeout=600)


def test_what_was_acknowledged_and_not_synced_is_missed(power_cuts: None) -> None:
    forgetful = f"{shlex.join(our_command())} --unsafe-no-fsync"
    done = hunt("--only=power_cut", "--again=1", "--json=-", server=forgetful)
    assert done.returncode == 1, done.stderr
    finds = json.loads(done.stdout)
    # By whom it is noticed first depends on who writes first after the restart.
    assert {find["guarantee"] for find in finds} & {"durable", "linearizable", "reliable"}, done.stderr
    assert all(find["faults"] == ["power_cut"] and find["command"].endswith("--only power_cut") for find in finds)


def test_a_server_that_syncs_keeps_its_promises_and_nothing_is_left_of_the_hunt(
    power_cuts: None, tmp_path: Path
) -> None:
    done = hunt("--only=power_cut", folder=tmp_path)
    assert (done.returncode, done.stderr.splitlines()[-1]) == (0, "nothing wrong in 1 rounds"), done.stderr
    assert list(tmp_path.glob("hunt-*")) == []


def test_a_fault_that_there_is_not_is_named() -> None:
    done = hunt("--only=earthquake")
    assert done.returncode == 2
    assert "no fault is called earthquake; there are kill, power_cut" in done.stderr


def test_known_finds_are_accepted_behind_any_fault_or_behind_one(tmp_path: Path) -> None:
    file = tmp_path / "known"
    file.write_text("bookmarkable  # fixed in 3.5.9\r\n\r\nreliable compact\r\n")
    known = Known(str(file))
    assert known.has("bookmarkable", "kill") and known.has("reliable", "compact")
    assert not known.has("reliable", "kill") and not known.has("durable", "compact")
    file.write_text("bookmarkabel\n")
    with pytest.raises(CannotJudge, match="known:1: bookmarkabel: a guarantee is needed"):
        Known(str(file))
