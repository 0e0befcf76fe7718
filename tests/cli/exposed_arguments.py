"""Collect everything through which a running server could expose its command line."""

from __future__ import annotations

import urllib.request
from pathlib import Path

from tests.servers import Server


def exposed_command_lines(server: Server) -> dict[str, str]:
    """Return the contents of each source that could reveal the command line, by name."""
    assert server.process is not None
    pages = {
        name: urllib.request.urlopen(f"http://{server.endpoint}/debug/{name}").read().decode()
        for name in ("vars", "pprof/cmdline")
    }
    return {
        "ps": Path(f"/proc/{server.process.pid}/cmdline").read_text(),
        "environment": Path(f"/proc/{server.process.pid}/environ").read_text(),
        "log": server.log_text(),
        **pages,
    }
