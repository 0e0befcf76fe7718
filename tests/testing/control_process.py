"""Run ``pyetcd test-server`` as a subprocess, and call its control API."""

from __future__ import annotations

import json
import subprocess
import sys
import urllib.error
import urllib.request
from typing import Any

import pytest

PATIENCE = 60
COMMAND = [sys.executable, "-m", "pyetcd.cli.main", "test-server", "--port=0", "--control=0"]


class ControlProcess:
    """A ``pyetcd test-server`` subprocess, with methods that call its control API."""

    def __init__(self, *flags: str) -> None:
        self.process = subprocess.Popen([*COMMAND, *flags], stdout=subprocess.PIPE, text=True)
        _, self.url, _, self.control = self.process.stdout.readline().split()

    def ask(self, method: str, path: str, body: str = "", **headers: str) -> Any:
        given = {name.replace("_", "-"): value for name, value in headers.items()}
        request = urllib.request.Request(self.control + path, body.encode(), given, method=method)
        with urllib.request.urlopen(request, timeout=PATIENCE) as answer:
            return json.load(answer)

    def refusal(self, path: str, body: str = "", method: str = "POST", **headers: str) -> tuple[int, str]:
        with pytest.raises(urllib.error.HTTPError) as refused:
            self.ask(method, path, body, **headers)
        return refused.value.code, json.load(refused.value)["error"]
