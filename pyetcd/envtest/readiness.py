"""Notices when an API server has started. envtest abandons a slow or failed start, and tries again."""

from __future__ import annotations

import ssl
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager
from http.client import HTTPException, HTTPSConnection
from threading import Event, Thread

from pyetcd.launch.kube_apiserver import RESPONSE_SECONDS, parse_flags

POLL_SECONDS = 0.1
LAST_CHECK_SECONDS = 1.0
_LOOPBACK = {"": "127.0.0.1", "0.0.0.0": "127.0.0.1", "::": "::1"}


class APIConnection(HTTPSConnection):
    def read(self, path: str, accept: str = "application/json") -> bytes | None:
        """Return the body of a successful GET request, or None."""
        try:
            self.request("GET", path, headers={"Accept": accept})
            response = self.getresponse()
            body = response.read()
        except (OSError, HTTPException):
            self.close()
            return None
        return body if response.status == 200 else None


def address_of(command: Sequence[str]) -> tuple[str, int]:
    """Return the host and port at which clients reach the API server that ``command`` starts."""
    given = parse_flags(command)
    host = given.get("--bind-address", [""])[-1]
    return _LOOPBACK.get(host, host), int(given.get("--secure-port", ["0"])[-1])


@contextmanager
def when_ready(command: Sequence[str], report: Callable[[], None]) -> Iterator[None]:
    """Call ``report`` once if the server passes envtest's health check before the block ends."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE  # The request has no credentials.
    has_ended = Event()

    def poll() -> None:
        is_last = False
        with closing(APIConnection(*address_of(command), timeout=RESPONSE_SECONDS, context=context)) as connection:
            while connection.read("/healthz") is None:
                if is_last:
                    return
                is_last = has_ended.wait(POLL_SECONDS)
            report()

    thread = Thread(target=poll, name="readiness", daemon=True)
    thread.start()
    try:
        yield
    finally:
        has_ended.set()
        thread.join(LAST_CHECK_SECONDS)
