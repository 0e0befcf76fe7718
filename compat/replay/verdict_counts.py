"""Count the results of the replayed requests, and keep one example of each kind of difference.

Each response is compared with the recorded response. The result is "same", "different", "undecided" (the correct
response is unknown) or "skipped" (the request was not replayed).
"""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from dataclasses import dataclass
from typing import NamedTuple

from pyetcd.conformance.baseline import ANY, Baseline, Entry
from pyetcd.conformance.case_format.compare import Difference
from pyetcd.traffic_recording.records import Origin

from ..traffic_analysis.client_identity import ClientIdentity, ClientRegistry
from ..traffic_analysis.report_tables import display_key
from .plan.steps import Skipped, Undecided

SAME, DIFFERENT, UNDECIDED, SKIPPED = VERDICTS = "same", "different", "undecided", "skipped"
MAX_GROUPS = 20_000
Verdict = list[Difference] | Undecided | Skipped
"""The result of one request. An empty list means that the responses are the same."""


class Example(NamedTuple):
    """One example of a difference between a recorded and a replayed response.

    The string fields contain only printable characters.
    """

    revision: int
    key: str
    recorded: str
    actual: str


@dataclass(slots=True)
class DifferenceGroup:
    """Differences that have the same client, RPC and response field. Only one example and a count are kept."""

    example: Example
    count: int = 0


class Results:
    """The results of a replay.

    Each request gets one verdict: same, different, undecided (the correct response is unknown) or skipped (not
    replayed).

    Attributes:
        verdicts: The number of requests with each verdict, by client and RPC.
        differences: The count and an example of the differences, by client, RPC and response field.
        reasons: The number of undecided and skipped requests, by verdict, RPC and reason.
        pending: The number of requests that are still waiting to be replayed and compared.
        events: The number of watch events that were compared.
        rebuilt: The number of revisions that the replay reconstructed from recorded watch events. The replay
            reconstructs a revision if no replayed request creates that revision.
        lock_writes: The number of reconstructed revisions that recorded Lock and Campaign requests created.
        has_unchecked_puts: Whether a reconstructed revision has a put, which a lease expiry cannot explain.
        has_compared_hash: Whether the hash of the final data was compared.
        undecoded: The number of requests or connections that the recorder could not decode, by reason.
        baseline: The accepted differences. They count as "different", but are not listed in ``differences``.
        problems: The reasons why the replay is incomplete.
        notes: Observations that are not differences.
    """

    def __init__(self, baseline: Baseline | None = None) -> None:
        self.baseline = baseline or Baseline()
        self.has_unchecked_puts = self.has_compared_hash = False
        self.undecoded: Counter[str] = Counter()
        self.verdicts: defaultdict[tuple[ClientIdentity, str], Counter[str]] = defaultdict(Counter)
        self.differences: dict[tuple[ClientIdentity, str, str], DifferenceGroup] = {}
        self.reasons: Counter[tuple[str, str, str]] = Counter()
        self.pending = self.events = self.rebuilt = self.lock_writes = 0
        self.problems: list[str] = []
        self.notes: list[str] = []
        self._clients = ClientRegistry()

    def count(self, origin: Origin, name: str, verdict: Verdict, revision: int = 0, key: bytes = b"") -> None:
        """Count the verdict (same, different, undecided or skipped) of one request to the RPC ``name``.

        If the verdict is a list of differences, ``revision`` and ``key`` tell the report where they occurred.
        """
        client = self._clients.identify(origin)
        if isinstance(verdict, list):
            self.verdicts[client, name][DIFFERENT if verdict else SAME] += 1
            self.add_differences(client, name, verdict, revision, key)
            return
        if len(self.verdicts) >= MAX_GROUPS and (client, name) not in self.verdicts:  # Unknown paths have no limit.
            name = "(other RPCs)"
        kind = SKIPPED if isinstance(verdict, Skipped) else UNDECIDED
        self.verdicts[client, name][kind] += 1
        self.reasons[kind, name, verdict.reason] += 1

    def resolve_pending(self, origin: Origin, name: str, verdict: Verdict, revision: int = 0, key: bytes = b"") -> None:
        """Record the verdict of a request that was waiting to be replayed, and decrease the counter ``pending``.

        The arguments are the same as for the method ``count``.
        """
        self.pending -= 1
        self.count(origin, name, verdict, revision, key)

    def add_differences(
        self, client: ClientIdentity, name: str, found: list[Difference], revision: int, key: bytes
    ) -> None:
        for each in found:
            # Other fields depend on the recorded data, and can hold secrets.
            actual = re.sub(r"\d+", "N", each.actual) if each.path in ("status", "canceled") else ANY
            if self.baseline.accepts(Entry(name, each.path, actual)):
                continue
            if (label := (client, name, each.path)) not in self.differences:
                self.differences[label] = DifferenceGroup(
                    Example(revision, display_key(key), each.recorded, each.actual)
                )
            self.differences[label].count += 1

    def stop(self, problem: str) -> None:
        """Record ``problem`` as the reason why the replay is incomplete. Count all pending requests as skipped."""
        self.problems.append(problem)
        if self.pending:
            self.verdicts[ClientIdentity("(all clients)"), "(all RPCs)"][SKIPPED] += self.pending
            self.reasons[SKIPPED, "(all RPCs)", "the replay stopped before the request"] += self.pending
            self.pending = 0

    def totals(self) -> dict[str, int]:
        """Return the number of requests with each verdict."""
        return {verdict: sum(counts[verdict] for counts in self.verdicts.values()) for verdict in VERDICTS}

    def compared_rpcs(self) -> set[str]:
        return {name for (_, name), counts in self.verdicts.items() if counts[SAME] or counts[DIFFERENT]}

    def was_tested(self, name: str) -> bool:
        is_final_hash = name == "Maintenance.HashKV" and self.has_compared_hash
        return not self.problems and (is_final_hash or name in self.compared_rpcs())

    def fixed(self) -> list[Entry]:
        return self.baseline.fixed(self.was_tested)

    def exit_status(self) -> int:
        return 1 if self.differences else 2 if self.problems else 0
