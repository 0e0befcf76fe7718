"""Open a bidirectional stream that is never half-closed, which etcd's gRPC proxy and kine would take for its end."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from threading import Event
from typing import Any

import grpc


def open_stream(
    channel: grpc.Channel, path: str, requests: Iterable[bytes], metadata: list[tuple[str, str]], timeout: float | None
) -> Any:
    """Return an iterator of encoded responses. The caller must call its ``cancel`` method."""
    has_ended = Event()

    def send() -> Iterator[bytes]:
        yield from requests
        has_ended.wait(timeout)

    call = channel.stream_stream(path)(send(), metadata=metadata, timeout=timeout)
    if not call.add_callback(has_ended.set):
        has_ended.set()
    return call
