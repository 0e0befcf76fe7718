"""Implements ``GODEBUG=http2debug=2``, which prints received headers as Go programs do, to help debug clients.

Only the headers of gRPC requests are printed, and the values of auth tokens are hidden.

If several requests on one connection have identical headers, only the first request's headers are printed. The later
requests use a cached routing decision and do not reach this module.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Mapping
from functools import cache

from pyetcd.api.rpc.authorization import TOKEN_HEADERS
from pyetcd.api.rpc.router import ServiceRouter
from pyetcd.go_compat.quote import quoted
from pyetcd.operations.logs.logger import LogOutput
from pyetcd.transport.http2.grpc_method import Metadata, Method


def is_enabled(environment: Mapping[str, str]) -> bool:
    return "http2debug=2" in environment.get("GODEBUG", "").split(",")


@cache
def standard_error() -> LogOutput:
    """Return a non-blocking output for the headers. Go prints them to standard error regardless of --log-outputs."""
    output = LogOutput([2])
    output.start_threads()
    return output


class HeaderLoggingRouter(ServiceRouter):
    """A gRPC request router that also prints request headers.

    The constructor's ``write`` argument is the function that prints one line.
    """

    def __init__(
        self, methods: Iterable[Method], has_leader: Callable[[], bool], write: Callable[[str], object]
    ) -> None:
        super().__init__(methods, has_leader)
        self._write = write

    def admit(self, metadata: Metadata, method: Method) -> tuple[int, str] | None:
        now = time.strftime("%Y/%m/%d %H:%M:%S")
        for name, value in [(b":path", metadata.path), *metadata.items()]:
            logged_value = b"(hidden)" if name.endswith(TOKEN_HEADERS) else value
            self._write(f"{now} http2: decoded hpack field header field {quoted(name)} = {quoted(logged_value)}")
        return super().admit(metadata, method)
