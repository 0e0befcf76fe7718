"""Reads the state of the controller manager's garbage collector, which no API reports."""

from __future__ import annotations

from collections.abc import Sequence

from pyetcd.launch.kube_apiserver import parse_flags
from pyetcd.launch.program import Program

_NAMES = ("garbagecollector", "garbage-collector-controller")


def is_collector_enabled(flags: Sequence[str]) -> bool:
    given = parse_flags(flags)
    if given.get("--enable-garbage-collector", [""])[-1].lower() in ("false", "f", "0"):
        return False
    controllers = ",".join(given.get("--controllers", ["*"])).split(",")
    return next((each in _NAMES for each in controllers if each.removeprefix("-") in _NAMES), "*" in controllers)


def has_collector_started(manager: Program) -> bool:
    return "Proceeding to collect garbage" in manager.log_text(manager.log_start)
