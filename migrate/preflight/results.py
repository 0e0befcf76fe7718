"""The results of the checks that run before a migration.

``pyetcd migrate plan`` and ``pyetcd migrate replace plan`` report their results in the same form.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Any

OK, WARNING, BLOCKER = "ok", "warning", "blocker"


@dataclass(frozen=True, slots=True)
class Finding:
    """The result of one check before a migration. ``level`` is ok, warning or blocker."""

    subject: str
    level: str
    text: str

    def __str__(self) -> str:
        return f"{self.subject}: {self.text}"


class PlanResult:
    """The results of the checks before a migration, and whether they allow the migration."""

    __slots__ = ()
    findings: Sequence[Finding]

    @property
    def possible(self) -> bool:
        return all(each.level != BLOCKER for each in self.findings)

    def result_fields(self) -> dict[str, Any]:
        """Return the JSON fields ``possible`` (whether the migration can run) and ``findings`` (the check results)."""
        result = [{"what": each.subject, "level": each.level, "text": each.text} for each in self.findings]
        return {"possible": self.possible, "findings": result}

    def format_with_findings(self, lines: Iterable[str]) -> str:
        """Return a text report with the result of each check, the additional ``lines``, and the overall result."""
        found = [f"{each.level:8} {each.subject}: {each.text}" for each in self.findings]
        end = "possible" if self.possible else "not possible: fix the blockers listed above"
        return "\n\n".join(filter(None, ["\n".join(found), "\n".join(lines), end]))  # Scripts compare the last line.
