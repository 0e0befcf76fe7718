"""Compare the TLS settings of each new member with those of the member that it replaces."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from pyetcd.remote_cluster.client import AccessSettings

from ...preflight.results import Finding
from ...preflight.tls_comparison import TLSFlags, compare_tls, parse_tls_flags, read_tls_flags
from .membership_model import ClusterView, MemberPair
from .server_flags import user_flags


def with_tls_settings(
    settings: Mapping[str, Any], view: ClusterView, pairs: Sequence[MemberPair], access: AccessSettings
) -> dict[str, Any]:
    """Add the TLS flags of both sides to the new members' settings, so that they outlast the old members."""
    old: dict[str, TLSFlags] = dict(settings.get("old_tls", {}))
    for pair in pairs:
        leaver = view.by_id(pair.leaver)
        if leaver and leaver.is_healthy and not pair.stays:
            old[pair.joins.name] = read_tls_flags(leaver.client_urls[0], leaver.peer_urls, access)
    new = parse_tls_flags(user_flags(settings))
    return {**settings, "old_tls": old, "new_tls": new}


def check_tls(settings: Mapping[str, Any], pairs: Sequence[MemberPair]) -> Iterator[Finding]:
    """Yield a warning for each weaker new member. ``settings`` is the result of ``with_tls_settings``."""
    is_external = "{command}" not in (settings.get("run") or "{command}")
    for new in (pair.joins for pair in pairs):
        urls = {"listen-client-urls": ",".join(new.client_urls), "listen-peer-urls": ",".join(new.peer_urls)}
        old, flags = settings.get("old_tls", {}).get(new.name, {}), {**urls, **settings.get("new_tls", {})}
        name = f"unless its own configuration adds them, {new.name}" if is_external else f"the new member {new.name}"
        yield from compare_tls(old, flags, name, url_option="--new")
