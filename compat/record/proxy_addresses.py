"""Parse the ``--route`` options."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from pyetcd.command_line.redact_args import without_url_passwords
from pyetcd.grpc_client.endpoints import Endpoint
from pyetcd.remote_cluster.connection_settings import AccessSettings
from pyetcd.traffic_recording.records import RecordingError
from pyetcd.transport.net.address import Address, parse_url


class Route(NamedTuple):
    """An address on which the proxy listens, and the member to which the proxy forwards its connections."""

    listen: Address
    member: Endpoint

    @property
    def is_secure(self) -> bool:
        """Whether clients connect to this proxy address over TLS."""
        return self.listen.scheme == "https"

    @property
    def member_url(self) -> str:
        if self.member.target.startswith("unix:"):
            return f"{'unixs' if self.member.secure else 'unix'}://{self.member.target.removeprefix('unix:')}"
        return f"{'https' if self.member.secure else 'http'}://{self.member.target}"


def parse_routes(values: Sequence[str], access: AccessSettings, *, has_certificate: bool) -> list[Route]:
    """Parse the values of ``--route``.

    ``has_certificate`` is true if the user passed ``--cert-file``.

    Raises:
        RecordingError: If a route is malformed, forwards to its own listen address, or uses TLS without a certificate.
            Also raised if a route accepts unencrypted connections for a member that uses TLS.
        ClusterError: If the member's endpoint in a route is invalid.
    """
    return [_parse_route(without_url_passwords(text), access, has_certificate) for text in values]


def _parse_route(text: str, access: AccessSettings, has_certificate: bool) -> Route:
    listen, _, member = text.partition("=")
    if not listen or not member or "," in member:
        raise RecordingError(
            f"invalid route {text!r}: expected LISTEN=MEMBER with one member, for example 127.0.0.1:12379=10.0.0.1:2379"
        )
    (endpoint,) = access.parse_endpoints([member])
    scheme = "https" if has_certificate else "http"
    try:
        address = parse_url(listen if "://" in listen else f"{scheme}://{listen}")
    except ValueError:
        address = None
    if address is None or address.scheme not in ("http", "https"):
        raise RecordingError(f"invalid route {text!r}: LISTEN must be HOST:PORT, http://HOST:PORT or https://HOST:PORT")
    if (address.scheme == "https" or endpoint.secure) and not has_certificate:
        raise RecordingError(f"the route {text} uses TLS, so --cert-file and --key-file are required")
    if address.scheme == "http" and endpoint.secure:
        raise RecordingError(
            f"invalid route {text!r}: the member uses TLS, so the proxy's address (before the =) must also use https://"
        )
    if endpoint.target.replace("[", "").replace("]", "") == f"{address.host}:{address.port}":
        raise RecordingError(
            f"invalid route {text!r}: both sides of LISTEN=MEMBER are the same address. Use another port for LISTEN"
        )
    return Route(address, endpoint)
