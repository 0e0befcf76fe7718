"""Predict what the clients will notice in a switch. The dry run prints each result as a warning with its remedy."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

from pyetcd.command_line.plurals import pluralize

from ..formatting import capitalize_first
from ..preflight.source_metrics import HEALTH_WATCH
from .bypassing_clients import DOWNLOADS, LIKELY_CLIENTS, RENEWAL
from .options import CutoverOptions
from .sides import RemoteSide, Side

WAITING_CALLS = ("Lock", "Campaign", "Observe")
ENDLESS_CALLS = ("Watch", RENEWAL, *WAITING_CALLS)


def describe_silent_members(side: Side) -> Iterator[str]:
    if silent := [each.url for each in side.voters() if each.url and not each.responds]:
        causes = f". {capitalize_first(side.explain_no_response(silent))}" if isinstance(side, RemoteSide) else ""
        yield (
            f"These members of {side.name} do not respond: {', '.join(silent)}. The other members get all clients, and "
            f"another failure can cost the quorum. Repair or replace the silent members before the switch{causes}"
        )


def describe_ended_calls(old: Side, calls: Counter[str] | None) -> Iterator[str]:
    """``calls`` has the open calls of the primary's clients by method, or is None if they are unknown."""
    if (calls is None or calls["Watch"]) and old.is_compacted():
        watches = "may have watches" if calls is None else f"has {pluralize(calls['Watch'], 'open watch stream')}"
        yield (
            f"{capitalize_first(old.name)} has been compacted, and {watches}. A watch that has received nothing since "
            "the compact revision ends with 'required revision has been compacted' when it reconnects. So does the "
            "wait for a lock or an election in etcdctl and the Go client. After the switch or its undo, restart the "
            "clients that do not retry after this error"
        )
    if calls and (count := sum(calls[each] for each in WAITING_CALLS)):
        yield (
            f"The switch ends {pluralize(count, 'waiting call')} of the Lock and Election services. After the "
            "switch, restart the clients that do not repeat such a call"
        )


def describe_undo_causes(name: str, calls: Counter[str], proxied: int | None, options: CutoverOptions) -> Iterator[str]:
    """Name the calls that outlast the proxy's hold. ``proxied`` counts the endless calls in the proxies, if known."""
    if count := sum(calls[each] for each in DOWNLOADS):
        yield (
            f"{capitalize_first(name)} is sending {pluralize(count, 'snapshot or range stream')}, which can undo "
            "the switch. Wait until the download has finished, and pause scheduled snapshots"
        )
    streams = sum(calls[each] for each in ENDLESS_CALLS)
    effect = "stay there after" if options.accept_unfenced_clients else "undo"
    if proxied is None:
        if streams:
            yield (
                f"A proxy with --tcp cannot tell whether it carries all streams of {name}. Direct "
                f"streams would {effect} the switch, so stop any running backup first"
            )
    elif (direct := min(streams, streams + calls[HEALTH_WATCH] - proxied)) > 0:
        yield (
            f"{capitalize_first(name)} has {pluralize(direct, 'open stream')} outside the proxy, which would "
            f"{effect} the switch. {LIKELY_CLIENTS}. Stop the backup, and point other clients at the proxy"
        )
