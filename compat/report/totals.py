"""Count the results of a finished run."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from ..result_types import Cell, Row, Verdict


@dataclass(frozen=True)
class Report:
    """The results of testing all clients against upstream etcd and the server under test.

    ``upstream_version`` is the version that upstream etcd reported, and ``tested_version`` is the version that the
    server under test reported.
    """

    upstream_version: str
    tested_version: str
    rows: tuple[Row, ...]
    tested_name: str = "pyetcd"

    @property
    def cells(self) -> list[Cell]:
        return [cell for row in self.rows for cell in row.cells]

    def count(self, verdict: Verdict) -> int:
        return sum(cell.verdict is verdict for cell in self.cells)

    def columns(self) -> list[str]:
        """Return the names of all features, sorted by the number of clients that test each feature, highest first."""
        features = [cell.feature for cell in self.cells]
        return sorted(dict.fromkeys(features), key=lambda feature: (-features.count(feature), features.index(feature)))

    def summary(self) -> str:
        same, different, not_run = (self.count(verdict) for verdict in Verdict)
        ran = sum(row.ran for row in self.rows)
        return f"{ran} of {len(self.rows)} clients ran: {same} features match, {different} differ, {not_run} not run"

    def exit_code(self, *, require_all: bool = False) -> int:
        """Return 0 if there are no differences, 1 if there are differences, and 2 if nothing was compared."""
        return exit_status(self.rows, require_all=require_all)


def exit_status(rows: Iterable[Row], *, require_all: bool) -> int:
    """Return the exit status of a comparison. With ``require_all``, a feature that did not run gives status 2."""
    verdicts = {cell.verdict for row in rows for cell in row.cells}
    if Verdict.DIFFERENT in verdicts:
        return 1
    return 2 if Verdict.SAME not in verdicts or (require_all and Verdict.NOT_RUN in verdicts) else 0
