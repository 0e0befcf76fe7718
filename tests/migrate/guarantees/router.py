"""Stands in for a load balancer. The migration's hold and route commands control it, or else the operator does."""

from __future__ import annotations

import shlex
import socketserver
import threading
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from typing import Any

from tests.migrate.guarantees.session import PATIENCE_SECONDS, Stuck


class Router:
    """``sides`` maps each endpoint to "old" or "new". ``side`` is None while the clients are held."""

    def __init__(self, sides: Mapping[str, str]) -> None:
        self.side: str | None = "old"
        self.before_hold: Callable[[], object] | None = None  # runs within the hold command
        self._sides = sides
        self._changed = threading.Condition()
        self._running = 0
        self._streams: set[Any] = set()
        self._server = socketserver.TCPServer(("127.0.0.1", 0), self._serve)
        threading.Thread(target=self._server.serve_forever, args=[0.2], daemon=True).start()

    def close(self) -> None:
        self._server.shutdown()
        self._server.server_close()

    def command_flags(self) -> list[str]:
        script = 'exec 3<>/dev/tcp/127.0.0.1/{}; echo {} "$PYETCD_PRIMARY" >&3; read <&3'.format
        port = self._server.server_address[1]
        return [f"--{verb}-command=bash -c {shlex.quote(script(port, verb))}" for verb in ("hold", "route")]

    def _serve(self, connection: Any, *_: object) -> None:
        with connection.makefile() as file:
            verb, _, urls = file.readline().strip().partition(" ")
        if verb == "hold":
            if self.before_hold:
                self.before_hold()
            self.hold()
        elif verb == "route":
            (side,) = {self._sides[url.removeprefix("http://")] for url in urls.split(",")}
            self.route(side)
        connection.sendall(b"\n")

    def hold(self) -> None:
        """Make new calls wait, complete the running calls, and end the streams."""
        with self._changed:
            self.side = None
            self._changed.wait_for(lambda: not self._running)
            for stream in self._streams:
                stream.cancel()

    def route(self, side: str) -> None:
        with self._changed:
            if side != self.side:
                self.hold()
                self.side = side
                self._changed.notify_all()

    @contextmanager
    def call(self) -> Iterator[str]:
        """Wait for a route, and yield its side. A hold waits for the end of the block."""
        with self._changed:
            if not (side := self._changed.wait_for(lambda: self.side, 3 * PATIENCE_SECONDS)):
                raise Stuck("the clients were held and never routed")
            self._running += 1
        try:
            yield side
        finally:
            with self._changed:
                self._running -= 1
                self._changed.notify_all()

    @contextmanager
    def stream(self, start: Callable[[str], Any]) -> Iterator[Any]:
        """Start a call that need not end by itself, and that a hold therefore cancels."""
        with self.call() as side:
            stream = start(side)
            with self._changed:
                self._streams.add(stream)
        try:
            yield stream
        finally:
            stream.cancel()
            with self._changed:
                self._streams.discard(stream)
