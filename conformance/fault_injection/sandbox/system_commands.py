"""Run the system commands that set up disks and networks."""

from __future__ import annotations

import subprocess

from ...wire.probe_endpoint import CannotTest


class UnsupportedHost(CannotTest):
    """This machine does not support or permit the operation. The message says why."""


def run(*command: str) -> None:
    """Run a command. Raises UnsupportedHost if it fails or is not installed."""
    try:
        done = subprocess.run(command, capture_output=True, text=True)
    except FileNotFoundError:
        raise UnsupportedHost(f"{command[0]} is not installed") from None
    if done.returncode:
        raise UnsupportedHost(f"{command[0]}: {(done.stderr.strip() or 'failed').splitlines()[0]}")
