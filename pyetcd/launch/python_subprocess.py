"""Build the command that runs a Python module in a child process."""

from __future__ import annotations

import sys


def python_module(name: str, python: str = sys.executable) -> tuple[str, ...]:
    """Return the command that runs the installed module ``name``."""
    # Without -P, "python -m" puts the current directory first on sys.path. Any file in that directory could then
    # replace a part of pyetcd or of the standard library, possibly in a process that runs as root.
    return (python, "-P", "-m", name)
