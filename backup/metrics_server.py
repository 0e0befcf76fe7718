"""Serve a command's metrics to Prometheus."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from socketserver import BaseServer

from prometheus_client import CollectorRegistry, start_http_server
from pyetcd.errors import reason
from pyetcd.webui.address import WebUIError, parse_ui_address

from .errors import BackupError


@contextmanager
def serve_metrics(address: str) -> Iterator[CollectorRegistry]:
    """Yield a new registry, and serve it on ``[HOST]:PORT`` unless ``address`` is empty.

    Raises BackupError if ``address`` is invalid, or if the server cannot listen on that address.
    """
    registry = CollectorRegistry()
    with ExitStack() as serving:
        if address:
            server = _start_server(address, registry)
            serving.callback(server.server_close)
            serving.callback(server.shutdown)
        yield registry


def _start_server(address: str, registry: CollectorRegistry) -> BaseServer:
    try:
        host, port = parse_ui_address(address)
        return start_http_server(port, host, registry)[0]
    except WebUIError:
        raise BackupError(f"invalid --metrics address {address!r}: expected [HOST]:PORT, for example :9100") from None
    except OSError as problem:
        raise BackupError(f"cannot listen on the --metrics address {address}: {reason(problem)}") from None
