"""Describes what a run has done, from its journal."""

from __future__ import annotations

from collections import Counter, defaultdict

from pyetcd.command_line.plurals import pluralize
from pyetcd.envtest.run_directory import EntryKind, RunDirectory, RunSettings

NO_API_SERVER = (
    "The command started no API server through pyetcd. Check that it runs an envtest suite outside a container, and "
    "does not set TEST_ASSET_KUBE_APISERVER, APIServer.Path, DownloadBinaryAssets or UseExistingCluster."
)
LOG_ADVICE = "To see its log, set KUBEBUILDER_ATTACH_CONTROL_PLANE_OUTPUT=true."
NOT_READY = f"The API server was stopped before it was ready. {LOG_ADVICE}"


def summarize(settings: RunSettings, run: RunDirectory) -> tuple[list[str], list[str]]:
    """Return the lines of the summary, and the errors that fail the run."""
    counts: dict[EntryKind, Counter[str]] = defaultdict(Counter)
    for kind, subject, count in run.entries():
        counts[kind][str(subject)] += count
    warnings = [f"Warning: {each}" for each in counts["warning"]]
    if not (servers := counts["api_server"]):
        return warnings, [*counts["note"], *counts["error"]] or [NOT_READY if counts["attempt"] else NO_API_SERVER]
    lines = [f"Ran {pluralize(servers.total(), 'API server')} ({', '.join(servers)})."]
    if not counts["store"]:
        lines.append("The suite chose its own etcd, so pyetcd was not the store.")
    if settings.lag:
        resources = "".join(f"\n  {name}: {count}" for name, count in counts["delayed"].most_common())
        lines.append(f"Delayed {pluralize(counts['delayed'].total(), 'watch event')} by {settings.lag:g} s.{resources}")
        lines += [
            f"Warning: No watch matched --only {name}. To see the watched resources, run without --only."
            for name in settings.resources
            if name not in counts["matched"]
        ]
    if settings.lost_share:
        objects = "".join(f"\n  {each}" for each in counts["lost"].elements())
        lines.append(f"Lost {pluralize(counts['lost'].total(), 'response')} with --seed {settings.seed}.{objects}")
    return [*lines, *warnings, *counts["note"]], list(counts["error"])
