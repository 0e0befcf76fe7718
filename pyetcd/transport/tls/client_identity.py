"""The address of a TLS client, together with the name in its certificate."""

from __future__ import annotations


class SecurePeer(str):
    """A string with the address of a TLS client, such as ``127.0.0.1:4711``.

    The object also stores the common name in the client's certificate.
    """

    __slots__ = ("common_name",)

    common_name: str | None
    """The common name of the verified client certificate, or None if no certificate was requested."""

    def __new__(cls, address: str, common_name: str | None) -> SecurePeer:
        peer = super().__new__(cls, address)
        peer.common_name = common_name
        return peer


def peer_common_name(peer: str) -> str | None:
    """Return the common name in the certificate of the client at ``peer``, or None if there is no certificate."""
    return peer.common_name if isinstance(peer, SecurePeer) else None
