"""Access control that protects a local HTTP port against requests from other websites.

Any web page can make a browser send requests to 127.0.0.1. Such requests are rejected. Requests from the port's own web
UI and from programs other than browsers are allowed.

The check uses headers that the browser sets. ``Origin`` and ``Sec-Fetch-Site`` identify the website that caused the
request. ``Host`` contains the host name to which the request was sent.
"""

from __future__ import annotations

import ipaddress
import secrets
from collections.abc import Iterable
from email.message import Message
from http import HTTPStatus
from typing import NamedTuple

ALLOWED_FETCH_SITES = ("same-origin", "none")  # "none" means that the user typed the address


class AccessRejection(NamedTuple):
    """The HTTP response to a rejected request."""

    status: HTTPStatus
    reason: str


class AccessCheck:
    """Checks the headers of each request to one port, and decides whether the request is allowed.

    Args:
        names: The host names that the ``Host`` header may contain. The name "localhost" and all IP addresses are always
            allowed. A name that starts with a dot matches all of its subdomains.
        token: The bearer token that requests must send. If empty, any program may send requests.
    """

    def __init__(self, names: Iterable[str] = (), token: str = "") -> None:
        self._names = {"localhost", *(name.lower() for name in names)}
        self._token = token

    def rejection(self, headers: Message, content_type: str = "") -> AccessRejection | None:
        """Return the error response for a request with these ``headers``, or None if the request is allowed.

        If ``content_type`` is set, the request must have that content type. Pass "application/json" to reject HTML
        forms from other websites, because a form cannot send that type.
        """
        if content_type and headers.get_content_type() != content_type:
            return AccessRejection(HTTPStatus.UNSUPPORTED_MEDIA_TYPE, f"only {content_type}")
        reason = self._check_origin(headers) or self._check_token(headers)
        return AccessRejection(HTTPStatus.FORBIDDEN, reason) if reason else None

    def _check_origin(self, headers: Message) -> str:
        host, origin = headers.get("Host", ""), headers.get("Origin")
        if not self._is_local_host(host):
            return (
                "the Host header does not match this machine. In the URL, use localhost, an IP address or this "
                "machine's host name"
            )
        if origin is not None and origin.split("://", 1)[-1] != host:
            return "cross-site requests are not allowed"
        if headers.get("Sec-Fetch-Site", ALLOWED_FETCH_SITES[0]) not in ALLOWED_FETCH_SITES:
            return "cross-site requests are not allowed"
        return ""

    def _check_token(self, headers: Message) -> str:
        token = headers.get("Authorization", "").removeprefix("Bearer ")
        if self._token and not secrets.compare_digest(token.encode(), self._token.encode()):
            return (
                "the access token is missing or incorrect. Open the full URL that pyetcd printed, including the # part"
            )
        return ""

    def _is_local_host(self, host: str) -> bool:
        """Return whether the Host header value ``host`` is an IP address or a known name of this machine.

        Unknown names are rejected to prevent DNS rebinding, in which another website makes its own name resolve to this
        machine.
        """
        name = host.rpartition(":")[0] if not host.endswith("]") and ":" in host else host
        try:
            ipaddress.ip_address(name.strip("[]"))
        except ValueError:
            return name.lower() in self._names or self._is_allowed_subdomain(name.lower())
        return True

    def _is_allowed_subdomain(self, name: str) -> bool:
        return any(name.endswith(each) for each in self._names if each.startswith("."))
