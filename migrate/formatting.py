"""Human-readable formatting of sizes, durations and progress."""

from __future__ import annotations

import time
from collections.abc import Iterable, Mapping, Sequence

from pyetcd.command_line.plurals import pluralize

BLOCKS = "▁▂▃▄▅▆▇█"


def format_size(count: float) -> str:
    """Format a number of bytes in binary units."""
    for unit in ("B", "KiB", "MiB"):
        if count < 1024:
            return f"{count:.0f} {unit}" if unit == "B" else f"{count:.1f} {unit}"
        count /= 1024
    return f"{count:.2f} GiB"


def format_duration(seconds: float) -> str:
    """Format a duration in its two largest units."""
    whole = round(seconds)
    if whole < 60:
        return f"{whole} s"
    if whole < 3600:
        return f"{whole // 60} min {whole % 60} s"
    return f"{whole // 3600} h {whole % 3600 // 60} min"


def format_time(seconds: float) -> str:
    """Format a Unix time in the local time zone."""
    return time.strftime("%Y-%m-%d %H:%M:%S", time.localtime(seconds))


def format_past(moment: float) -> str:
    """Format a Unix time in the local time zone, followed by how long ago it was."""
    return f"{format_time(moment)} ({format_duration(max(time.time() - moment, 0.0))} ago)"


def capitalize_first(text: str) -> str:
    """Unlike ``str.capitalize``, keep the case of the other letters."""
    return text[:1].upper() + text[1:]


def format_list(items: Iterable[str], limit: int = 5) -> str:
    """Join up to ``limit`` items with commas, and say how many were left out."""
    every = list(items)
    return ", ".join(every[:limit]) + (f" and {len(every) - limit:,} more" if len(every) > limit else "")


def sparkline(values: Sequence[float]) -> str:
    """Return a sparkline with one block character per value. The largest value gets the tallest block."""
    top = max(values, default=0) or 1
    return "".join(BLOCKS[round(each / top * (len(BLOCKS) - 1))] for each in values)


def format_copy(copy: dict[str, float]) -> str:
    """Format the progress, speed and remaining time of a data copy.

    If the total size of the data is unknown, format only the elapsed time.
    """
    if not copy["total"]:
        return f"for {format_duration(copy['seconds'])}"
    eta = f", {format_duration(copy['eta_seconds'])} left" if "eta_seconds" in copy else ""
    return f"{format_size(copy['done'])} of {format_size(copy['total'])}, {format_size(copy['rate'])}/s{eta}"


def format_verification(verify: dict[str, float]) -> str:
    """Format the result of the last verification, or the progress of a running verification."""
    if verify["running"]:
        return f"running, {verify['compared']:,} of {verify['total']:,} keys"
    if "passed" not in verify:
        return "interrupted; run it again to resume" if "unfinished" in verify else "not run yet"
    when = f"{format_duration(verify['age_seconds'])} ago, {pluralize(int(verify['compared']), 'key')}"
    if verify["passed"]:
        return f"no differences, {when}"
    found = ", ".join(f"{verify[kind]:,} {kind}" for kind in ("missing", "extra", "different"))
    return f"DIFFERENCES FOUND, {when}: {found}"


def abridge_warning(warning: str) -> str:
    """Shorten the long warning about client changes, for every output after the first. Other warnings are unchanged."""
    summary, found, _ = warning.partition(" can break clients. ")
    return f"{summary} can break clients. For the list, run 'pyetcd migrate status --json'" if found else warning


def format_changed_cluster(change: Mapping[str, str]) -> str:
    """Format an entry of the status field ``changed_clusters``."""
    return "the {cluster} seems to have been wiped, restored or replaced: {reason}. {next_step}".format_map(change)
