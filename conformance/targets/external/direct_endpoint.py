"""Look for evidence that an endpoint shows its whole cluster. A proxy's namespace can hide other clients' keys."""

from __future__ import annotations

from contextlib import suppress
from urllib.parse import urlsplit

from ...wire.probe_endpoint import Probe

_LOCAL_HOSTS = ("localhost", "127.0.0.1", "::1", "0.0.0.0", "::")


def shows_whole_cluster(address: str, probe: Probe) -> bool:
    """Return whether the responding member advertises ``address``.

    The result must not depend on anything that a run changes, such as the revision.
    etcd's gRPC proxy lists itself as a member, but without an ID or a peer URL.
    """
    for member in probe.members:
        if probe.mapping.member_id == member.ID and member.peerURLs:
            return _location(address) in map(_location, member.clientURLs)
    return False


def _location(url: str) -> object:
    if url.startswith(("unix:", "unixs:")):
        return url.partition(":")[2].removeprefix("//")
    with suppress(ValueError):
        parts = urlsplit(url if "//" in url else f"//{url}")
        return "localhost" if parts.hostname in _LOCAL_HOSTS else parts.hostname, parts.port
    return url
