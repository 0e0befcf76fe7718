"""Relay gRPC watches, so that they end with the status Unavailable if their member stops.

From 2.8.15 and 3.0.9, HAProxy resets an unfinished response with CANCEL, which ends a Go client's watches
permanently. HAProxy therefore sends each watch stream to the relay as HTTP/1.1. The relay sends the request back to
HAProxy, which chooses the member. If the response breaks off, the relay completes it.
"""

from __future__ import annotations

import os
import re
import resource
import selectors
import signal
import socket
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path

from .configuration import MAX_SOCKETS
from .directory import FROM_RELAY, RELAY_SCRIPT, SCRIPT, TO_RELAY
from .messages import log

RELAY_COMMAND = "relay-watches"
READ_BYTES = 1 << 16
# Each stream has its own connection to a member, because a slow client would stall all streams on a shared one. If all
# opened at once after a route, other calls would wait for their TLS handshakes, and none could resume a TLS session.
# A silent stream counts as opening for OPENING_SECONDS.
MAX_OPENING, OPENING_SECONDS = 8, 0.1
LOST_MEMBER = b"grpc-status: 14\r\ngrpc-message: the proxy lost its connection to the member\r\n\r\n"
EMPTY_RESPONSE = b"HTTP/1.1 200 OK\r\ncontent-type: application/grpc\r\ncontent-length: 0\r\n"


class WatchResponse:
    """Passes on an HTTP/1.1 response in whole chunks, so that trailers can follow at any time."""

    def __init__(self) -> None:
        self.is_complete = False
        self.has_head = False
        self._rest = b""

    def feed(self, data: bytes) -> bytes:
        """Return the bytes for the client. Empty ``data`` is the end of the connection. Raises ValueError."""
        if not data:
            self.is_complete = True
            return (b"0\r\n" if self.has_head else EMPTY_RESPONSE) + LOST_MEMBER
        data, end = self._rest + data, 0
        if not self.has_head and b"\r\n\r\n" in data:
            self.has_head, end = True, data.index(b"\r\n\r\n") + 4
            head = data[: end - 2]
            if b"\ngrpc-status:" in head or b"\ntransfer-encoding: chunked" not in head:
                self.is_complete = True  # gRPC requires an immediate error to be a single frame.
                return re.sub(rb"\n(transfer-encoding|content-length):.*", b"", head) + b"content-length: 0\r\n\r\n"
        while self.has_head and (line_end := data.find(b"\r\n", end)) >= 0:
            size = int(data[end:line_end], 16)
            if not size and data.endswith(b"\r\n\r\n"):
                self.is_complete = True
                return data if b"\ngrpc-status:" in data[end:] else data[:end] + b"0\r\n" + LOST_MEMBER
            if not size or line_end + size + 4 > len(data):  # A chunk is no larger than a buffer of HAProxy.
                break
            end = line_end + size + 4
        self._rest = data[end:]
        return data[:end]


class WatchStream:
    """The two connections of one stream. Each is read only when the other has accepted all earlier data."""

    def __init__(self, selector: selectors.BaseSelector, client: socket.socket, member: socket.socket) -> None:
        self._selector, self._client, self._member = selector, client, member
        self._response = WatchResponse()
        self._to_client = self._to_member = b""
        self._events = {client: 0, member: 0}
        client.setblocking(False)
        member.setblocking(False)
        if member.connect_ex(FROM_RELAY):  # HAProxy stops listening when a hold begins.
            self._to_client = self._response.feed(b"")
        self._wait()
        self.opens_until = time.monotonic() + OPENING_SECONDS

    def is_opening(self) -> bool:
        return bool(self._events) and not self._response.has_head and time.monotonic() < self.opens_until

    def advance(self, ready: object, events: int) -> None:
        if not self._events:  # The other connection has ended the stream in the same round.
            return
        try:
            if events & selectors.EVENT_READ:
                self._read_request() if ready is self._client else self._read_response()
            self._write()
            self._wait()
        except (OSError, ValueError):
            for connection in (self._client, self._member):
                self._select(connection, 0)
                connection.close()
            self._events.clear()

    def _read_request(self) -> None:
        """Read even after the response is complete, because closing a socket with unread data would reset it."""
        if not (data := self._client.recv(READ_BYTES)):
            raise ConnectionResetError("the client has closed the stream")
        self._to_member += data

    def _read_response(self) -> None:
        data = b""
        with suppress(ConnectionError):
            data = self._member.recv(READ_BYTES)
        self._to_client += self._response.feed(data)

    def _write(self) -> None:
        if self._to_member:
            try:
                self._to_member = self._to_member[self._member.send(self._to_member) :]
            except BlockingIOError:
                pass
            except OSError:  # The member's own error can still be unread.
                self._to_member = b""
        if self._to_client:
            with suppress(BlockingIOError):
                self._to_client = self._to_client[self._client.send(self._to_client) :]

    def _wait(self) -> None:
        read, write = selectors.EVENT_READ, selectors.EVENT_WRITE
        if self._response.is_complete:
            self._to_member = b""
        self._select(self._client, (0 if self._to_member else read) | (write if self._to_client else 0))
        is_paused = self._to_client or self._response.is_complete
        self._select(self._member, (0 if is_paused else read) | (write if self._to_member else 0))

    def _select(self, connection: socket.socket, events: int) -> None:
        if events != self._events[connection]:
            if self._events[connection]:
                self._selector.unregister(connection)
            self._events[connection] = 0
            if events:
                self._events[connection] = self._selector.register(connection, events, self).events


def relay_watches(listener: socket.socket) -> None:
    """Serve until every process has closed the pipe on the standard input."""
    signal.signal(signal.SIGTERM, signal.SIG_IGN)  # If the relay exited before HAProxy, Go watches would end.
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    with suppress(OSError, ValueError):  # HAProxy has the same limit, and needs more sockets for each stream.
        resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, min(hard, MAX_SOCKETS)), hard))
    listener.setblocking(False)
    selector = selectors.DefaultSelector()
    selector.register(sys.stdin, selectors.EVENT_READ)
    opening: list[WatchStream] = []
    is_listening = False
    while True:
        opening = [each for each in opening if each.is_opening()]
        if is_listening != (len(opening) < MAX_OPENING):
            selector.unregister(listener) if is_listening else selector.register(listener, selectors.EVENT_READ)
            is_listening = not is_listening
        for key, events in selector.select(None if is_listening else opening[0].opens_until - time.monotonic()):
            if key.data:
                key.data.advance(key.fileobj, events)
            elif key.fileobj is listener:
                with suppress(OSError):
                    opening.append(WatchStream(selector, listener.accept()[0], socket.socket(socket.AF_UNIX)))
            else:
                return


class RelayProcess:
    """Runs the relay for as long as the script or an HAProxy that has inherited ``lifeline`` is alive.

    A thread would end the Go watches if the script is killed. Its sockets would also give the sockets of a member check
    higher numbers than the temporary HAProxy accepts.
    """

    def __init__(self) -> None:
        Path(RELAY_SCRIPT).write_bytes(Path(SCRIPT).read_bytes())
        Path(TO_RELAY).unlink(missing_ok=True)
        self._listener = socket.socket(socket.AF_UNIX)
        self._listener.bind(TO_RELAY)
        self._listener.listen(MAX_SOCKETS)
        self._input, self.lifeline = os.pipe()
        self._process = self._start()

    def _start(self) -> subprocess.Popen[bytes]:
        descriptor = self._listener.fileno()
        command = [sys.executable, RELAY_SCRIPT, RELAY_COMMAND, str(descriptor)]
        return subprocess.Popen(command, stdin=self._input, pass_fds=[descriptor], start_new_session=True)

    def restart_if_crashed(self) -> None:
        if (status := self._process.poll()) is not None:
            log(f"Warning: The watch relay exited with status {status}. Restart Go clients that lost their watches.")
            self._process = self._start()

    def stop(self) -> None:
        self._process.kill()
        self._process.wait()


def start_relay() -> RelayProcess | None:
    """Return None if the script has no file from which a second process could start, for example in a pipe."""
    if os.path.isfile(SCRIPT):
        return RelayProcess()
    log(
        "Warning: The watch relay cannot start, so Go clients can lose their watches when a member stops. "
        "Save this script in a file, and run that file."
    )
    return None
