"""The access token of a migration's web UI."""

from __future__ import annotations

import secrets
from pathlib import Path

from pyetcd.base.durable_files import write_atomically


def load_or_create_token(folder: Path) -> str:
    """Return the web UI's access token from a file in ``folder``, and create the token if there is none.

    Only the file's owner can read the file. The token stays the same after a restart, so an open browser tab keeps
    working.
    """
    path = folder / "ui-key"
    if not (path.exists() and path.read_text().strip()):  # an empty token would disable access control
        write_atomically(path, secrets.token_urlsafe(24))
    return path.read_text().strip()
