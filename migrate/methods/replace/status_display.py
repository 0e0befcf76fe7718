"""Show the status of a rolling member replacement on a terminal."""

from __future__ import annotations

from typing import Any

from rich.console import Group, RenderableType
from rich.progress_bar import ProgressBar
from rich.table import Table
from rich.text import Text

from ...ui.terminal import add_stall_rows, add_warning_rows, grid, stall_lines, state
from .status import action_names

COLORS = {"over": "green", "complete": "green", "not running": "red"}
WIDTH = 60


class ReplacementRenderer:
    """Renders the status of a rolling member replacement, with a table of the completed steps for each member."""

    def render(self, status: dict[str, Any]) -> RenderableType:
        rows, now = grid(), state(status)
        rows.add_row("state", Text(f"{now}, {status['replaced']} replaced", style=f"bold {COLORS.get(now, 'yellow')}"))
        for name in ("step", "waits_for", "cluster"):
            if name in status:
                rows.add_row("waiting" if name == "waits_for" else name, status[name])
        if learner := status.get("learner"):
            rows.add_row(
                "Raft log",
                f"{learner['name']} has applied {learner['entry']:,} of the leader's {learner['of']:,} log entries",
            )
            rows.add_row("", ProgressBar(total=learner["of"], completed=learner["entry"], width=WIDTH))
        if status.get("members"):
            rows.add_row("members", ", ".join(f"{name} ({role})" for name, role in status["members"].items()))
        add_warning_rows(rows, status)
        add_stall_rows(rows, status)
        return Group(rows, _steps(status))

    def change_key(self, status: dict[str, Any]) -> tuple[Any, ...]:
        waits = status.get("waits_for") or status.get("cluster")
        return state(status), status["replaced"], status.get("step"), waits, tuple(stall_lines(status))

    def line(self, status: dict[str, Any]) -> str:
        parts = [f"{state(status)}, {status['replaced']} replaced", status.get("step", ""), status.get("cluster", "")]
        if "waits_for" in status:
            parts.append(f"waiting: {status['waits_for']}")
        return "; ".join(filter(None, [*parts, *stall_lines(status)]))


def _steps(status: dict[str, Any]) -> Table:
    names = action_names(status["state"])
    table = Table("leaves", "joins", *names, box=None, padding=(0, 2, 0, 0), header_style="dim")
    for each in status["exchanges"]:
        table.add_row(each["leaves"], each["joins"], *_marks(names, each.get("next")))
    return table


def _marks(names: list[str], next_action: str | None) -> list[str]:
    """Return one progress symbol per step: "✓" for done, "…" for in progress, and "" for pending.

    ``names`` lists the steps in order. ``next_action`` is the name of the step in progress, or "" if all steps are
    done. If ``next_action`` is None, the progress is unknown, and every symbol is "".
    """
    if next_action is None:
        return [""] * len(names)
    done = names.index(next_action) if next_action else len(names)
    return ["✓" if at < done else "…" if at == done else "" for at in range(len(names))]
