"""Format the results of a run for the terminal, beginning with the causes."""

from ..baseline import describe_accepted, describe_cause_entries, describe_fixed
from ..execution.kubernetes_requests_only import version_warning
from ..kubernetes_versions import version_lines
from ..stress.mixed.coverage import describe_missed_cells
from .totals import HARMLESS, Report


def write_text(report: Report, *, accepts_own_release: bool) -> str:
    causes = report.causes
    paragraphs = [each.describe() for each in causes]
    paragraphs += [
        f"To repeat a case, pass its name to --only:\n  {each.command(report.command)}" for each in causes[:1]
    ]
    paragraphs += [
        "\n  ".join([f"These requests reproduce {each.case.name}:", *each.reproduction])
        for each in report.results
        if each.reproduction
    ]
    if harmless := report.harmless:
        lines = (f"{each.field} in {each.describe_cases()}: {each.example}" for each in harmless)
        paragraphs.append("\n  ".join([f"{HARMLESS}:", *lines]))
    paragraphs.append(describe_missed_cells(report.missed_cells, listed_in="the HTML and JSON reports"))
    if report.kubernetes:
        paragraphs.append(version_warning(report.version))
    elif report.version.startswith(("3.5.", "3.6.")) and report.failures and not accepts_own_release:
        paragraphs.append(f"To accept the behavior of upstream etcd {report.version[:3]}, pass --own-release.")
    totals = [
        *describe_cause_entries("Accepted", report.accepted_causes),
        *describe_accepted(report.accepted_entries),
        *describe_cause_entries("Fixed", report.fixed_causes),
        *map(describe_fixed, report.fixed),
        report.summary(),
        *report.skip_messages(),
    ]
    if report.has_results or report.stopped_at:
        totals += [*version_lines(report.kubernetes_verdicts()), report.verdict()]
    return "\n\n".join(filter(None, [*paragraphs, "\n".join(totals)]))
