"""Builds and validates the HTTP headers of requests between members.

The rules are in docs/protocol/peers.md#headers-and-versions. Header names are compared in lower case, because Go
changes the capitalization of some names.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import NamedTuple, Protocol

from pyetcd.base.cluster_version import ClusterVersion, parse_semver

MIN_CLUSTER_VERSION = "3.0.0"
_DEFAULT_VERSION = "2.0.0"
_FIRST_WITH_STREAMS = ClusterVersion(2, 1)
_STREAMS = "/raft/stream/"
TABLES_HEADER = "X-Pyetcd-Tables"
"""The header in which a member advertises support for RocksDB snapshots. Upstream etcd ignores this header."""
_KINDS = ("message", "msgapp")
_HEXADECIMAL = re.compile("[0-9a-fA-F]+")


class PeerRejection(NamedTuple):
    """The response that rejects a peer's request."""

    status: int
    text: str


INCOMPATIBLE = PeerRejection(412, "incompatible version")
CLUSTER_MISMATCH = PeerRejection(412, "cluster ID mismatch")
REMOVED = PeerRejection(410, "removed member")
UNKNOWN_SENDER = PeerRejection(404, "error sender not found")


class MemberIdentity(NamedTuple):
    """The identity that this member sends in the HTTP headers of its peer requests.

    Attributes:
        peer_urls: The member's advertised peer URLs.
        table_format: If the member also accepts snapshots as RocksDB tables, the name of that snapshot format. If the
            member accepts only etcd's snapshot format, an empty string.
    """

    id: int
    cluster_id: int
    version: str
    peer_urls: tuple[str, ...]
    table_format: str = ""

    def request_headers(self, to: int | None = None) -> dict[str, str]:
        """Return the headers of a Raft request. For a stream request, pass the recipient's member ID as ``to``."""
        named = {} if to is None else {"X-Raft-To": f"{to:x}"}
        if self.table_format:
            named[TABLES_HEADER] = self.table_format
        return {
            "X-Server-From": f"{self.id:x}",
            "X-Server-Version": self.version,
            "X-Min-Cluster-Version": MIN_CLUSTER_VERSION,
            "X-Etcd-Cluster-ID": f"{self.cluster_id:x}",
            "X-PeerURLs": ",".join(self.peer_urls),
            **named,
        }

    def check_request(self, headers: Mapping[str, str]) -> PeerRejection | None:
        """Check the version and cluster ID headers of a Raft request.

        Return None if the headers are acceptable, and otherwise the error response to send. Raises ValueError if a
        version header is malformed. The caller should then close the connection, as etcd does.
        """
        server = parse_semver(headers.get("x-server-version") or _DEFAULT_VERSION)
        minimum = parse_semver(headers.get("x-min-cluster-version") or _DEFAULT_VERSION)
        if server < parse_semver(MIN_CLUSTER_VERSION) or minimum > parse_semver(self.version):
            return INCOMPATIBLE
        return None if headers.get("x-etcd-cluster-id") == f"{self.cluster_id:x}" else CLUSTER_MISMATCH


def supports_streams(headers: Mapping[str, str]) -> bool:
    """Return whether a peer supports Raft message streams, based on the version in its response headers.

    Raises ValueError if the version header is malformed.
    """
    return parse_semver(headers.get("x-server-version") or _DEFAULT_VERSION) >= _FIRST_WITH_STREAMS


def parse_sender(headers: Mapping[str, str]) -> tuple[int, tuple[str, ...]] | None:
    """Return the sender's ID and peer URLs, or None unless the headers contain both."""
    urls = headers.get("x-peerurls")
    sender = parse_id(headers.get("x-server-from", ""))
    return (sender, tuple(urls.split(","))) if urls and sender is not None else None


def parse_id(text: str) -> int | None:
    """Parse a hexadecimal member ID. Return None if the text is invalid."""
    number = int(text, 16) if _HEXADECIMAL.fullmatch(text) else 1 << 64
    return number if number < 1 << 64 else None


class MemberRegistry(Protocol):
    """Looks up whether a sender is a current or a removed member."""

    def is_removed(self, id: int) -> bool: ...

    def has_peer(self, id: int) -> bool: ...


class StreamRequest(NamedTuple):
    """A request from the peer ``sender`` to open a Raft message stream. ``kind`` is ``msgapp`` or ``message``."""

    kind: str
    sender: int


def validate_stream_request(
    path: str, headers: Mapping[str, str], identity: MemberIdentity, registry: MemberRegistry
) -> StreamRequest | PeerRejection:
    """Validate a peer's request to open a Raft message stream.

    Return the parsed request if it is valid, and otherwise the error response to send. Raises ValueError if a version
    header is malformed.

    Args:
        identity: The identity of this member.
        registry: Looks up whether the sender is a current or a removed member.
    """
    # The checks run in etcd's order (docs/protocol/peers.md#streams).
    rejection = identity.check_request(headers)
    if rejection is not None:
        return rejection
    kind, _, name = path.removeprefix(_STREAMS).rpartition("/")
    if kind not in _KINDS:
        return PeerRejection(404, "invalid path")
    sender = parse_id(name)
    if sender is None:
        return PeerRejection(404, "invalid from")
    if registry.is_removed(sender):
        return REMOVED
    if not registry.has_peer(sender):
        return UNKNOWN_SENDER
    if headers.get("x-raft-to") != f"{identity.id:x}":
        return PeerRejection(412, "to field mismatch")
    return StreamRequest(kind, sender)
