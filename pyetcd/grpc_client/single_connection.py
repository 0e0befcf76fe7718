"""A gRPC channel that cannot reconnect. grpcio has no such option, so the channel uses a relay that accepts once."""

from __future__ import annotations

import secrets
import socket
import sys
from contextlib import ExitStack, suppress
from threading import Thread
from urllib.parse import urlsplit

import grpc

from pyetcd.launch.short_paths import short_temporary_directory

from .channel import KEEPALIVE, open_channel
from .endpoints import Endpoint
from .sockets import authority, open_socket

CONNECT_SECONDS = 5.0
BUFFER_BYTES = 1 << 16


def open_single_connection(endpoint: Endpoint, credentials: grpc.ChannelCredentials | None) -> grpc.Channel:
    """Connect to ``endpoint``. The connection closes when the channel is no longer referenced. Raises OSError."""
    with ExitStack() as opened:
        listener = opened.enter_context(socket.socket(socket.AF_UNIX))
        if sys.platform == "linux":
            name = f"pyetcd-{secrets.token_hex(16)}"
            address, target = f"\0{name}", f"unix-abstract:{name}"  # An abstract socket needs no writable directory.
        else:
            address = f"{opened.enter_context(short_temporary_directory())}/relay"
            target = f"unix:{address}"
        listener.bind(address)
        listener.listen(1)
        remote = open_socket(endpoint, None, CONNECT_SECONDS)
        Thread(target=_relay, args=(listener, opened.pop_all(), remote), name="relay", daemon=True).start()
    host = authority(endpoint)
    local = Endpoint(target, endpoint.secure, endpoint.server_name or urlsplit(f"//{host}").hostname or "")
    options = KEEPALIVE if endpoint.secure else {**KEEPALIVE, "grpc.default_authority": host}
    channel: grpc.Channel = open_channel(local, credentials, options)
    return channel


def was_never_sent(error: grpc.RpcError) -> bool:
    """Return whether a request failed because the channel's connection had already ended."""
    text = str(error.details())
    return error.code() is grpc.StatusCode.UNAVAILABLE and text.startswith("failed to connect") and "pyetcd-" in text


def _relay(listener: socket.socket, listening: ExitStack, remote: socket.socket) -> None:
    with listening, remote, suppress(OSError):
        listener.settimeout(CONNECT_SECONDS)
        local, _ = listener.accept()
        listening.close()
        with local:
            remote.settimeout(None)
            if remote.family != socket.AF_UNIX:
                remote.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            responses = Thread(target=_copy, args=(remote, local), name="relay", daemon=True)
            responses.start()
            _copy(local, remote)
            responses.join()


def _copy(source: socket.socket, target: socket.socket) -> None:
    with suppress(OSError):
        while data := source.recv(BUFFER_BYTES):
            target.sendall(data)
    for each in (source, target):
        with suppress(OSError):
            each.shutdown(socket.SHUT_RDWR)
