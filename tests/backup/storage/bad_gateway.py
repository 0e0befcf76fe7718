"""An HTTP proxy that injects network and server faults into the requests to an object store."""

from __future__ import annotations

import random
import threading
import time
from collections import Counter
from collections.abc import Sequence
from contextlib import closing, suppress
from http.client import HTTPConnection, HTTPException
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

GOOD, DOWN = ("none",), ("lost request",)
FLAKY = (*GOOD * 10, "error", "slow", "lost request", "lost answer", "late request")
SLOW_SECONDS = 0.5


class BadGateway(ThreadingHTTPServer):
    """Applies a random fault from ``faults`` to each request, and counts the applied faults in ``done``.

    PUT requests first receive the faults that are queued in ``next_puts``.
    """

    def __init__(self, target: str, seed: int = 0) -> None:
        super().__init__(("127.0.0.1", 0), _Request)
        self.target = target
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.faults: Sequence[str] = GOOD
        self.next_puts: list[str] = []
        self.done = Counter[str]()
        self._random = random.Random(seed)
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()

    def draw(self, method: str) -> str:
        fault = self.next_puts.pop(0) if method == "PUT" and self.next_puts else self._random.choice(self.faults)
        self.done[fault] += 1
        return fault


class _Request(BaseHTTPRequestHandler):
    server: BadGateway

    def _handle(self) -> None:
        size = int(self.headers.get("Content-Length", 0))
        with suppress(OSError):  # the client may have been killed
            if len(body := self.rfile.read(size)) == size:
                self._apply_fault(self.server.draw(self.command), body)

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = _handle

    def _apply_fault(self, fault: str, body: bytes) -> None:
        if fault == "error":
            self.send_error(503)
        elif fault == "late request":
            threading.Timer(4 * SLOW_SECONDS, self._forward, (body, False)).start()
        elif fault != "lost request":
            time.sleep(SLOW_SECONDS if fault == "slow" else 0)
            self._forward(body, fault != "lost answer")

    def _forward(self, body: bytes, is_answered: bool) -> None:
        with suppress(OSError, HTTPException), closing(HTTPConnection(self.server.target, timeout=60)) as connection:
            connection.request(self.command, self.path, body, dict(self.headers))
            answer = connection.getresponse()
            if is_answered:
                self._respond(answer.status, answer.getheaders(), answer.read())

    def _respond(self, status: int, headers: list[tuple[str, str]], body: bytes) -> None:
        self.send_response_only(status)
        for name, value in headers:
            if name.lower() != "transfer-encoding":
                self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_: object) -> None:
        """Disable the request log."""
