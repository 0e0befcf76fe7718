"""A TCP proxy for one endpoint that can drop, stall or reroute connections."""

from __future__ import annotations

import contextlib
import socket
import threading


class Proxy:
    """Forwards bytes in both directions. ``cut`` closes all connections and rejects new connections until ``mend``."""

    def __init__(self, target: str) -> None:
        self._target = _address(target)
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.endpoint = f"127.0.0.1:{self._listener.getsockname()[1]}"
        self._open: set[socket.socket] = set()
        self._cut = False
        self._passing = threading.Event()
        self._passing.set()
        self._allowed = 0
        self._stall_marker = b""
        self._is_closed = False
        self._acceptor = threading.Thread(target=self._accept, name="proxy acceptor", daemon=True)
        self._acceptor.start()

    def cut(self) -> None:
        self._cut = True
        self._end_all()

    def mend(self) -> None:
        self._cut = False
        self._stall_marker = b""
        self._passing.set()

    def stall_after(self, count: int) -> None:
        """Stall each connection after ``count`` bytes in either direction, until ``mend`` is called."""
        self._allowed = count
        self._passing.clear()

    def stall_at(self, words: bytes) -> None:
        """Deliver the data that contains these bytes, and then stall all traffic until ``mend`` is called."""
        self._stall_marker = words

    def lead(self, target: str) -> None:
        """Switch to another endpoint, and close all connections."""
        self._target = _address(target)
        self._end_all()

    def close(self) -> None:
        """Stop listening and close all connections, which ends the threads."""
        if self._is_closed:
            return
        self._is_closed = True
        socket.create_connection(_address(self.endpoint)).close()  # Wakes up the thread that waits in accept().
        self._acceptor.join()
        self._listener.close()
        self.cut()
        self._stall_marker = b""
        self._passing.set()

    def _end_all(self) -> None:
        for each in list(self._open):
            with contextlib.suppress(OSError):
                each.shutdown(socket.SHUT_RDWR)

    def _accept(self) -> None:
        while not self._is_closed:
            client, _ = self._listener.accept()
            target = self._target
            try:
                if self._cut or self._is_closed:
                    raise OSError
                server = socket.create_connection(target, 2)
                server.settimeout(None)
            except OSError:
                client.close()
                continue
            for one, other in ((client, server), (server, client)):
                one.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)  # as the client and the server do
                self._open.add(one)
                threading.Thread(target=self._forward, args=(one, other), name="proxy", daemon=True).start()
            if self._cut or target != self._target:  # ``cut`` or ``lead`` ran while this connection was being opened
                self._end_all()

    def _receive(self, source: socket.socket, target: socket.socket) -> bytes:
        """Return the next bytes for ``target``, or no bytes to end the connection."""
        return source.recv(65536)

    def _forward(self, source: socket.socket, target: socket.socket) -> None:
        with contextlib.suppress(OSError):
            carried = 0
            while data := self._receive(source, target):
                carried += len(data)
                if carried > self._allowed and not self._is_closed:
                    self._passing.wait()
                if self._stall_marker and self._stall_marker in data:
                    self.stall_after(0)  # stall before sending, because the response can arrive immediately
                target.sendall(data)
        for each in (source, target):
            with contextlib.suppress(OSError):
                each.shutdown(socket.SHUT_RDWR)
        self._open.discard(source)
        source.close()


def _address(endpoint: str) -> tuple[str, int]:
    host, _, port = endpoint.rpartition(":")
    return host, int(port)
