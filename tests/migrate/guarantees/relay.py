"""A proxy that can keep requests, and deliver them after their sender has given up."""

from __future__ import annotations

import socket
import threading
from contextlib import suppress

from tests.migrate.proxy import Proxy


class Relay(Proxy):
    """The path from the migration to one member.

    From the first request with the marker of ``hold_at`` until ``reopen``, no connection carries any data.
    """

    def __init__(self, target: str) -> None:
        self._marker = b""
        self._held: dict[socket.socket, list[bytes]] = {}  # The keys are connections to the server.
        self._reachable = threading.Event()
        self._reachable.set()
        super().__init__(target)

    @property
    def is_holding(self) -> bool:
        return not self._reachable.is_set()

    def resume(self) -> None:
        """Forward the stalled traffic. A relay that rejects new connections keeps rejecting them."""
        self._passing.set()

    def hold_at(self, marker: bytes) -> None:
        """Keep the requests that contain ``marker``. An empty marker selects no further connections."""
        self._marker = marker

    def deliver(self) -> None:
        """Send the held requests to the server, even if their sender has reset the connection."""
        for server, chunks in list(self._held.items()):
            with suppress(OSError):
                server.sendall(b"".join(chunks))

    def reopen(self) -> None:
        """End the connections of the held requests, and let all other traffic continue."""
        held, self._held, self._marker = self._held, {}, b""
        for server in list(held):
            with suppress(OSError):
                server.shutdown(socket.SHUT_RDWR)
        self._reachable.set()

    def close(self) -> None:
        super().close()
        self.reopen()

    def _receive(self, source: socket.socket, target: socket.socket) -> bytes:
        data, marker = super()._receive(source, target), self._marker
        if marker and marker in data and target.getpeername() == self._target:
            self._hold(source, target, data, marker)
            data = b""
        self._reachable.wait()
        return data

    def _hold(self, client: socket.socket, server: socket.socket, first: bytes, marker: bytes) -> None:
        """Keep the bytes up to the last marked request. The bytes after it would cancel the requests."""
        chunks = self._held[server] = [first]
        self._reachable.clear()
        rest = b""
        with suppress(OSError):
            while data := client.recv(65536):
                rest += data
                if marker in data:
                    chunks.append(rest)
                    rest = b""
