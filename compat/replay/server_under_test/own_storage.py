"""Translate revisions and lease IDs for a server that has its own storage instead of the restored snapshot."""

from __future__ import annotations

from typing import Any

from pyetcd.conformance.case_format.id_mapping import COUNTER_FIELDS, OUT_OF_RANGE_REVISION, scalar_fields

MAX_INITIAL_REVISION = 10
"""A new server may write a few keys of its own, as kine does. A server at a later revision has been used."""


class Translation:
    """Modifies messages in place. ``offset`` is the server's revision minus the recorded revision."""

    def __init__(self, offset: int) -> None:
        self.offset = offset
        self._actual_leases: dict[int, int] = {}
        self._recorded_leases: dict[int, int] = {}

    def add_lease(self, recorded: int, actual: int) -> None:
        if recorded and actual and recorded != actual:
            self._actual_leases[recorded], self._recorded_leases[actual] = actual, recorded

    def to_server(self, request: Any) -> None:
        _translate(request, self.offset, self._actual_leases)

    def to_recording(self, response: Any) -> None:
        _translate(response, -self.offset, self._recorded_leases)


def _translate(message: Any, offset: int, leases: dict[int, int]) -> None:
    for parent, field, value in scalar_fields(message) if offset or leases else ():
        if not isinstance(value, int):
            continue
        if COUNTER_FIELDS.get(field.full_name) == "revision" and 0 < value < OUT_OF_RANGE_REVISION:
            setattr(parent, field.name, value + offset)
        elif field.name in ("ID", "lease") and value in leases:
            setattr(parent, field.name, leases[value])
