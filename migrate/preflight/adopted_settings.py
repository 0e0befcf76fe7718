"""The settings that a new mirror adopts from its source, and that the state file keeps for later starts."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress

from ..state.state_file import StateFile
from .context import Context
from .facts import UNKNOWN, ClusterFacts
from .flag_table import COMPACTION, COMPACTION_MODE, QUOTA, RETENTION, FlagValues, compaction, format_flags, value_of
from .results import OK, Finding
from .server_settings import raised
from .target_settings import SUBJECT


def settings_to_adopt(source: ClusterFacts, explicit: FlagValues) -> dict[str, str]:
    """Return the source's higher limits and its automatic compaction, except where the operator has chosen."""
    if not (source.problem or source.client.is_kine):
        with suppress(*UNKNOWN):  # The checks report a fact that cannot be read.
            return unless_explicit({**raised(source.settings, {}), **compaction(source.settings.values)}, explicit)
    return {}


def unless_explicit(adopted: FlagValues, explicit: FlagValues) -> dict[str, str]:
    """Remove the adopted settings that the operator has overridden. A retention is meaningless in another mode."""
    mode = value_of(COMPACTION_MODE, adopted)
    has_own_compaction = RETENTION in explicit or explicit.get(COMPACTION_MODE, mode) != mode
    overridden = {*explicit, *(COMPACTION if has_own_compaction else ())}
    return {name: text for name, text in adopted.items() if name not in overridden}


def added_settings(explicit: FlagValues, state_file: StateFile) -> dict[str, str]:
    """Return what a mirror adds to the operator's settings: the adopted ones, and a quota that fits the data."""
    added = unless_explicit(state_file.get("adopted", {}), explicit)
    if QUOTA not in explicit and state_file.get("quota", 0) > value_of(QUOTA, added):
        added[QUOTA] = str(state_file.get("quota"))
    return added


def explain_adopted_settings(context: Context) -> Iterator[Finding]:
    if context.adopted:
        yield Finding(SUBJECT, OK, f"the mirror adopts these settings of the source: {format_flags(context.adopted)}")
