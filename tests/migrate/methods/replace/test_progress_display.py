"""The progress of a rolling replacement in a terminal and in a real browser."""

from __future__ import annotations

import shlex
from pathlib import Path
from typing import Any

import pytest
from pyetcd.migrate.methods.replace.membership_model import MemberPair
from pyetcd.migrate.methods.replace.state_file import ReplacementState
from pyetcd.migrate.methods.replace.status import action_names, summary
from pyetcd.migrate.methods.replace.status_display import ReplacementRenderer
from pyetcd.migrate.methods.replace.steps import STEPS
from rich.console import Console

from tests.browser import Browser
from tests.clusters.cluster import Cluster
from tests.clusters.conftest import programs
from tests.migrate.methods.replace.fake_cluster import FakeCluster, cluster, make_address
from tests.migrate.methods.replace.harness import ReplaceCommand
from tests.servers import command_under_test, free_ports

STEP = "document.getElementById('step').innerText"


def shown(status: dict[str, Any]) -> str:
    """Return the terminal view as plain text."""
    console = Console(width=120, no_color=True)
    with console.capture() as captured:
        console.print(ReplacementRenderer().render(status))
    return captured.get()


def test_terminal_view_shows_finished_steps_of_each_member() -> None:
    exchanges = [
        MemberPair(id, make_address(old), make_address(new)) for id, old, new in ((1, "a", "p"), (2, "b", "q"))
    ]
    record, fake = ReplacementState(Path("replace.json"), pairs=exchanges), FakeCluster(cluster("ab"), exchanges)
    assert action_names("complete") == [each.action.value for each in STEPS]
    while "remove" not in fake.acts:
        fake.turn()
    lines = [each.rstrip() for each in shown(summary(record, fake.view)).splitlines()]
    assert lines[0].split(maxsplit=1) == ["state", "replacing, 1 of 2 replaced"]
    assert lines[-2:] == [
        "a       p      …",
        "b       q      ✓    ✓      ✓         ✓        ✓        ✓          ✓",
    ]
    assert "…" not in shown(summary(record, None)), "without a cluster view, no step may be marked as next"


@pytest.mark.all
def test_web_ui_shows_replacement_progress_until_finished(browser: Browser, tmp_path: Path) -> None:
    """The new member waits for a file, so that the test can inspect the web UI during the replacement."""
    may_start, port = tmp_path / "may-start", next(free_ports)
    held = f"until [ -e {shlex.quote(str(may_start))} ]; do sleep 0.1; done; exec sh -c {{command}}"
    with (
        Cluster("o", tmp_path) as members,
        ReplaceCommand(
            members, tmp_path, f"--run={held}", f"--program={shlex.join(command_under_test())}"
        ) as replacing,
    ):
        process = replacing.launch("start", *replacing.flags, f"--ui=:{port}")
        assert process.stdout is not None
        browser.open(next(line for line in process.stdout if "web UI" in line).split("'")[1])  # after any warnings
        browser.wait(f"{STEP} === 'start p0'")
        assert "p0\thas not started" in browser.text()
        browser.save_screenshots("replacing", tmp_path)
        browser.click("#do-stop")
        browser.click("#confirm")
        browser.wait("document.getElementById('connection').innerText.startsWith('the command exited')")
        assert process.wait(60) == 0

        process = replacing.launch("start", f"--ui=:{port}")
        browser.wait(f"!picture.is_last && {STEP} === 'start p0'")
        may_start.touch()
        browser.wait("document.getElementById('headline').innerText === 'Every member has been replaced'")
        browser.wait("picture.is_last")
        browser.save_screenshots("replaced", tmp_path)
        assert process.wait(60) == 0
        assert browser.problems == []


__all__ = ["programs"]
