"""Query the running HAProxy through its runtime API."""

from __future__ import annotations

import re
import socket
from contextlib import suppress
from pathlib import Path

from .configuration import UNRESOLVED
from .directory import HAPROXY_SOCKET, JSON_CLIENTS, update_file
from .messages import ProxyError

POLL_SECONDS = 0.005
RESPONSE_SECONDS = 60.0


def ask_haproxy(connection: socket.socket, command: str) -> bytes:
    """Run a command of the runtime API in interactive mode. Raises OSError if HAProxy has exited."""
    connection.sendall(f"{command}\n".encode())
    response = bytearray()
    while not response.endswith(b"\n> "):
        if not (part := connection.recv(1 << 16)):
            raise ConnectionResetError("HAProxy closed its runtime API")
        response += part
    return bytes(response)


def connect_to_haproxy(connection: socket.socket, timeout: float = RESPONSE_SECONDS) -> None:
    connection.settimeout(timeout)
    connection.connect(HAPROXY_SOCKET)
    ask_haproxy(connection, "prompt")


def require_no_orphan() -> None:
    with suppress(OSError), socket.socket(socket.AF_UNIX) as connection:
        connect_to_haproxy(connection)
        if found := re.search(rb"\nPid: (\d+)", ask_haproxy(connection, "show info")):
            raise ProxyError(
                "the HAProxy of a killed proxy still serves the clients, but cannot hold them; "
                f"run 'kill {int(found[1])}', and start the proxy again"
            )


def record_json_clients(connection: socket.socket) -> None:
    """Move HAProxy's record of accepted JSON calls to a file, which the operator can delete. Open calls stay listed."""
    if found := re.search(rb" key=@([\w.:\[\]-]*)", ask_haproxy(connection, "show table clients")):
        with suppress(OSError):  # A full disk must not interrupt a drain.
            if not Path(JSON_CLIENTS).exists():
                update_file(JSON_CLIENTS, found[1].decode())
            ask_haproxy(connection, "clear table clients")


def server_states(timeout: float = RESPONSE_SECONDS) -> dict[int, tuple[str, bool]]:
    """Return each member's IP address in HAProxy, and whether it gets requests, by its position in the route."""
    with socket.socket(socket.AF_UNIX) as connection:
        connect_to_haproxy(connection, timeout)
        table = ask_haproxy(connection, "show servers state").decode()
    rows = re.findall(r"^\d+ (?:tcp|json_calls) \d+ m(\d+) (\S+) (\d)", table, re.MULTILINE)
    return {int(n): ("" if address == UNRESOLVED else address, state != "0") for n, address, state in rows}
