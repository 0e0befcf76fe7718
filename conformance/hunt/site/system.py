"""Run the programs that make disks and networks."""

from __future__ import annotations

import subprocess

from ...probe import CannotJudge


class SystemRefuses(CannotJudge):
    """This machine does not do what was asked; the text says why."""


def run(*command: str) -> None:
    """Raises SystemRefuses."""
    try:
        done = subprocess.run(command, capture_output=True, text=True)
    except FileNotFoundError:
        raise SystemRefuses(f"{command[0]} is not installed") from None
    if done.returncode:
        raise SystemRefuses(f"{command[0]}: {(done.stderr.strip() or 'failed').splitlines()[0]}")
