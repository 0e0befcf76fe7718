"""Connect to an endpoint over grpcio."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

import grpc

from .credentials import channel_credentials
from .endpoints import Endpoint

OPTIONS: Mapping[str, int | str] = {
    "grpc.max_receive_message_length": -1,
    "grpc.max_send_message_length": -1,
    "grpc.enable_http_proxy": 0,  # like etcd's client, ignore the web proxy in the environment
    "grpc.enable_retries": 0,  # the caller decides which requests are safe to retry
    "grpc.use_local_subchannel_pool": 1,
    "grpc.initial_reconnect_backoff_ms": 100,
    "grpc.min_reconnect_backoff_ms": 5_000,  # despite its name, this is the connection timeout
    "grpc.max_reconnect_backoff_ms": 1_000,
    "grpc.dns_min_time_between_resolutions_ms": 1_000,  # the default hides a server's new address for 30 s
}
KEEPALIVE: Mapping[str, int | str] = {
    "grpc.keepalive_time_ms": 10_000,  # the server rejects more than one ping per 5 s
    "grpc.keepalive_timeout_ms": 5_000,
    "grpc.http2.ping_timeout_ms": 5_000,  # this is the effective timeout, and it defaults to one minute
    "grpc.http2.max_pings_without_data": 0,  # unlimited, or an idle watch would soon ping only once a minute
    # grpcio tunes its window with pings during a download. On a slow link, their responses would time out behind
    # megabytes of data, and so would the other requests on the connection.
    "grpc.http2.bdp_probe": 0,
    "grpc.http2.lookahead_bytes": 1 << 20,
}
_CONNECTION_PREAMBLE = re.compile(
    r"failed to connect to all addresses; .*(?:Failed to connect to remote host: |last error: \w+: \S+: )"
)


def open_channel(
    endpoint: Endpoint,
    credentials: grpc.ChannelCredentials | None = None,
    options: Mapping[str, int | str] | None = None,
    library: Any = grpc,
) -> Any:
    """Return a gRPC channel to ``endpoint``.

    ``options`` overrides the default channel options (OPTIONS). A TLS endpoint uses ``credentials``. If ``credentials``
    is None, the system's CAs verify the server. ``library`` is the module ``grpc`` or ``grpc.aio``.
    """
    chosen = {**OPTIONS, **(options or {})}
    if not endpoint.secure:
        return library.insecure_channel(endpoint.target, list(chosen.items()))
    if endpoint.server_name:
        chosen.setdefault("grpc.ssl_target_name_override", endpoint.server_name)
    return library.secure_channel(endpoint.target, credentials or channel_credentials(), list(chosen.items()))


def shorten_connection_error(text: str) -> str:
    """Remove grpcio's long preamble before the reason for a failed connection, such as "Connection refused"."""
    return _CONNECTION_PREAMBLE.sub("", text)
