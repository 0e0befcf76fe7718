"""Run the HTTP/1.1 steps of a case (the JSON gateway and the health endpoints), with one request per connection."""

from __future__ import annotations

import http.client
import time
from collections.abc import Mapping

from pyetcd.grpc_client.endpoints import Endpoint
from pyetcd.grpc_client.https import https_context
from pyetcd.grpc_client.sockets import open_socket

from .client import Credentials

UNSTABLE_HEADERS = {"date", "content-length", "connection", "keep-alive"}
MAX_BODY_BYTES = 16 * 1024 * 1024
MAX_BODY_SECONDS = 60.0
TRUNCATED = b"\n[the server did not end the response]\n"
"""The text that is appended to a body that exceeds ``MAX_BODY_BYTES`` or ``MAX_BODY_SECONDS``."""


def fetch(
    address: str,
    method: str,
    path: str,
    headers: Mapping[str, str],
    body: str,
    credentials: Credentials | None,
    timeout: float,
) -> bytes:
    """Send an HTTP request, and return the response as the status line, sorted headers, a blank line and the body.

    If the server sends nothing for ``timeout`` seconds, the function returns what has arrived so far, which may be
    empty. If the server never stops sending, the function stops reading at a size or time limit, and appends
    ``TRUNCATED`` to the body.
    """
    connection = _connection(address, credentials, timeout)
    try:
        connection.request(method, path, body=body.encode() if body else None, headers=dict(headers))
        try:
            response = connection.getresponse()
        except TimeoutError:
            return b""
        except http.client.HTTPException as error:
            return f"no HTTP answer: {type(error).__name__}\n\n".encode()
        lines = [f"{response.status} {response.reason}"]
        lines += sorted(
            f"{name}: {value}" for name, value in response.getheaders() if name.lower() not in UNSTABLE_HEADERS
        )
        return "\n".join([*lines, "", ""]).encode() + _read(response)
    finally:
        connection.close()


def _connection(address: str, credentials: Credentials | None, timeout: float) -> http.client.HTTPConnection:
    if credentials is None or credentials.plain:
        return http.client.HTTPConnection(address, timeout=timeout)
    context = https_context(credentials.ca, credentials.certificate, credentials.key)
    connection = http.client.HTTPSConnection(address, timeout=timeout, context=context)
    if credentials.server_name:
        connection.sock = open_socket(Endpoint(address, True, credentials.server_name), context, timeout)
    return connection


def _read(response: http.client.HTTPResponse) -> bytes:
    body = bytearray()
    deadline = time.monotonic() + MAX_BODY_SECONDS
    try:
        while piece := response.read1(65536):
            body += piece
            if len(body) > MAX_BODY_BYTES or time.monotonic() >= deadline:
                return bytes(body[:MAX_BODY_BYTES]) + TRUNCATED
    except (TimeoutError, http.client.HTTPException):
        pass
    return bytes(body)
