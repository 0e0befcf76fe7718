"""Generate the random script of a differential test in the case file format, a few related steps at a time."""

from __future__ import annotations

from collections.abc import Callable
from copy import deepcopy
from random import Random
from typing import Any

from ..case_format.case import Outcome, Step, StepKind
from ..case_format.schema import rpc_for
from ..wire.probe_endpoint import CannotTest
from .admin_requests import auth, cluster, maintenance, members
from .compare_servers import parse_lines
from .generator_state import STREAMS, Lines, RequestGenerator
from .kv_requests import compact, election, health, kv, lease, lock, raw, txn, watch

GROUPS: dict[str, tuple[float, Callable[[RequestGenerator], Lines]]] = {
    "kv": (40, kv),
    "txn": (20, txn),
    "compact": (0.7, compact),
    "lease": (12, lease),
    "watch": (2.5, watch),
    "maintenance": (3, maintenance),
    "cluster": (2, cluster),
    "auth": (4, auth),
    "lock": (1.5, lock),
    "election": (1.5, election),
    "health": (0.3, health),
    "raw": (3, raw),
    "members": (0.8, members),
}
"""The weight and the move generator of each group, by the name that ``--only`` accepts."""

MAX_ATTEMPTS = 1000
"""The number of attempts to generate a permitted move before giving up."""

Permits = Callable[[list[Step]], bool]


class ScriptGenerator(RequestGenerator):
    """Generates a random test script, a few related steps at a time.

    ``groups`` selects the kinds of requests, such as ``kv``, ``lease`` and ``watch``.

    Call ``track_revision`` to update the generator with the reference server's responses. The callback ``permits``
    returns whether the generated steps may be sent. If ``permits`` is None, all steps may be sent.
    """

    def __init__(self, random: Random, groups: list[str], members: int = 1, permits: Permits | None = None) -> None:
        super().__init__(random, members, "watch" in groups)
        self._permits = permits
        self._groups = [name for name in GROUPS if name in groups and (name != "members" or members > 1)]
        self._weights = [GROUPS[name][0] for name in self._groups]

    def open_streams(self) -> Lines:
        """Return the script lines that open the watch streams.

        Each stream gets an idle watcher, so that the stream responds to progress requests.
        """
        return [line for name in STREAMS if self.uses_streams for line in self.open(name)]

    def next(self) -> Lines:
        """Generate the next random test step, or a few related steps, and return them as script lines.

        Raises CannotTest if the constructor's ``permits`` callback rejects the generated steps ``MAX_ATTEMPTS`` times
        in a row.
        """
        if self._permits is None:
            return self._generate()
        for _ in range(MAX_ATTEMPTS):
            before = deepcopy(vars(self.model))
            lines = self._generate()
            if self._permits(parse_lines(lines)):
                return lines
            vars(self.model).update(before)
        raise CannotTest(
            "all selected requests could harm a server that is already in use. Select other request groups with "
            "--only. Alternatively, pass server commands instead of URLs, so that the test starts its own servers"
        )

    def _generate(self) -> Lines:
        group = self.random.choices(self._groups, self._weights)[0]
        lines = GROUPS[group][1](self)
        if self.uses_streams and self.v.chance(0.06):
            lines += self.settle()
        return lines

    def track_revision(self, step: Step, method: str, outcome: Outcome) -> None:
        """Track the reference server's revision, for use in later requests."""
        if (
            not outcome.responses
            or outcome.responses[-1].body is None
            or step.kind in (StepKind.HTTP, StepKind.SNAPSHOT)
        ):
            return
        response = rpc_for(method).response.FromString(outcome.responses[-1].body)
        header: Any = getattr(response, "header", None)
        if header is not None and header.revision:
            self.model.revision = max(self.model.revision, header.revision)
