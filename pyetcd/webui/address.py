"""The listen address and the access control of a web UI.

Every user of the machine can connect to the port of a web UI, but only the user who started the web UI may see its
data. A web UI therefore returns data only for requests that include its access token.
"""

from __future__ import annotations

import socket

from pyetcd.webui.origin_check import AccessCheck

LOOPBACK = "127.0.0.1"


class WebUIError(Exception):
    """The web UI cannot listen on this address. The message is meant for the user."""


def parse_ui_address(text: str) -> tuple[str, int]:
    """Parse ``[HOST]:PORT``. The host defaults to the loopback interface.

    Raises WebUIError if the text does not end with a colon and a port number from 0 to 65535.
    """
    host, colon, port = text.rpartition(":")
    if not colon or not port.isdecimal() or int(port) > 0xFFFF:
        raise WebUIError(f"--ui requires [HOST]:PORT, for example :8080, but got {text!r}")
    return host.strip("[]") or LOOPBACK, int(port)


def ui_url(host: str, port: int, token: str) -> str:
    """Return the URL of a web UI, including its access token."""
    name = socket.gethostname() if host in ("0.0.0.0", "::") else host
    return f"http://{f'[{name}]' if ':' in name else name}:{port}/#{token}"


def create_access_check(host: str, token: str) -> AccessCheck:
    """Return the access check for a web UI that listens on ``host``, which is a name or an IP address.

    Requests must send ``token`` as their bearer token.
    """
    return AccessCheck((socket.gethostname(), host), token)
