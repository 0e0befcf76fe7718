"""Load a client under test from its directory, which has ``client.toml`` and a test program.

The program prints its observations in the format that compat/README.md#the-output-protocol describes.
"""

from __future__ import annotations

import re
import sys
import tomllib
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from . import environment
from .client_process import Mask, run_program
from .result_types import NotRun, Target, Transcript

CLIENTS = Path(__file__).with_name("clients")
KEYS = {
    "title", "features", "fast", "measured", "seconds", "flags", "environment", "program", "mask", "known",
}  # fmt: skip


class DirectoryClient:
    """A client under test, as described by its ``client.toml``. Raises ValueError if the file has unknown keys."""

    def __init__(self, folder: Path) -> None:
        with (folder / "client.toml").open("rb") as file:
            settings: dict[str, Any] = tomllib.load(file)
        if unknown := settings.keys() - KEYS:
            raise ValueError(f"{folder.name}/client.toml: unknown keys {sorted(unknown)}")
        self.folder, self.name = folder, folder.name
        self.title = str(settings["title"])
        self.features: Sequence[str] = list(settings["features"])
        self.fast = bool(settings.get("fast", False))
        self.measured = bool(settings.get("measured", False))
        self.flags: Sequence[str] = list(settings.get("flags", []))
        self.known_differences: dict[str, str] = dict(settings.get("known", {}))
        self.timeout = float(settings.get("seconds", 120))
        self.masks: list[Mask] = [(re.compile(mask["pattern"]), mask["by"]) for mask in settings.get("mask", [])]
        self._settings = settings
        self._environment: Path | None = None

    def prepare(self) -> None:
        self._environment = environment.prepare(self.name, self.folder, self._settings.get("environment", {}))

    def run(self, target: Target) -> Transcript:
        if self._environment is None:
            raise NotRun("the client's dependencies are not installed. Call prepare() before run()")
        placeholders = {
            "environment": str(self._environment),
            "folder": str(self.folder),
            "clients": str(CLIENTS),
            "python": sys.executable,
            "official_tools": str(target.tools),
        }
        program = self._settings["program"]
        command = [argument.format_map(placeholders) for argument in program["command"]]
        extra_env = {name: value.format_map(placeholders) for name, value in program.get("environment", {}).items()}
        return run_program(command, extra_env, target, self.masks, self.timeout)
