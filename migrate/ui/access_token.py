"""The access token of a migration's web UI."""

from __future__ import annotations

import secrets
from pathlib import Path

from pyetcd.durable_files import write_atomically


def load_or_create_token(folder: Path) -> str:
    """Return the access token that is stored in ``folder``, in a file that only its owner can read.

    The token survives restarts, so an open page keeps working.
    """
    path = folder / "ui-key"
    if not (path.exists() and path.read_text().strip()):  # an empty token would disable access control
        write_atomically(path, secrets.token_urlsafe(24))
    return path.read_text().strip()
