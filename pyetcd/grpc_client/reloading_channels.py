"""gRPC channels that can be reopened after their TLS certificates are renewed.

Reopening is necessary because grpcio reads a channel's credentials only once.
"""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from copy import copy
from pathlib import Path
from threading import Lock

import grpc

from .channel import KEEPALIVE, open_channel
from .credentials import BadCertificate, channel_credentials
from .endpoints import Endpoint
from .single_connection import open_single_connection


class ReloadingChannels:
    """A set of gRPC channels, one for each endpoint, that can be reopened with renewed TLS files.

    The constructor raises BadCertificate if a TLS file is unusable, and OSError if a TLS file cannot be read.
    """

    def __init__(self, endpoints: Iterable[Endpoint], ca: str = "", certificate: str = "", key: str = "") -> None:
        self._endpoints = {each.target: each for each in endpoints}
        self._files = ca, certificate, key
        self._lock = Lock()
        self._is_closed = False
        is_secure = any(each.secure for each in self._endpoints.values())
        self._contents = dict.fromkeys(self._endpoints, self._read_files() if is_secure else ())
        credentials = channel_credentials(*self._files) if is_secure else None
        self._credentials = dict.fromkeys(self._endpoints, credentials)
        self._channels = {name: open_channel(each, credentials, KEEPALIVE) for name, each in self._endpoints.items()}

    def __getitem__(self, target: str) -> grpc.Channel:
        return self._channels[target]

    def add(self, endpoint: Endpoint) -> None:
        """Open a channel to ``endpoint`` unless one exists. Raises the same errors as the constructor."""
        with self._lock:
            if endpoint.target not in self._channels and not self._is_closed:
                self._contents[endpoint.target] = self._read_files() if endpoint.secure else ()
                credentials = channel_credentials(*self._files) if endpoint.secure else None
                self._endpoints[endpoint.target], self._credentials[endpoint.target] = endpoint, credentials
                self._channels[endpoint.target] = open_channel(endpoint, credentials, KEEPALIVE)

    def with_new_channel(self, target: str) -> ReloadingChannels:
        """Return a copy with its own channel to ``target``, which never reconnects. Raises OSError."""
        other = copy(self)
        channel = open_single_connection(self._endpoints[target], self._credentials[target])
        other._channels, other._is_closed = {**self._channels, target: channel}, True
        return other

    def reload(self, target: str) -> None:
        """Replace the channel to ``target`` if the TLS files have changed.

        Call this method only after a connection has failed. Replacing a working channel could break the connection,
        because the server may not accept the new certificate yet.

        If a TLS file is missing or only partly written, the old channel is kept, and the next call of this method tries
        again.
        """
        endpoint = self._endpoints[target]
        with self._lock, suppress(BadCertificate, OSError):
            if endpoint.secure and not self._is_closed and (contents := self._read_files()) != self._contents[target]:
                # grpcio closes the old channel when the last request that uses it has ended.
                self._credentials[target] = channel_credentials(*self._files)
                self._channels[target] = open_channel(endpoint, self._credentials[target], KEEPALIVE)
                self._contents[target] = contents

    def close(self) -> None:
        with self._lock:
            self._is_closed = True
        for channel in self._channels.values():
            channel.close()

    def _read_files(self) -> tuple[bytes, ...]:
        """Return the contents of the CA file, the certificate file and the key file.

        If a path is unset or is not a regular file, empty bytes are returned in its place. In particular, this method
        does not read a pipe, because a pipe can be read only once.
        """
        return tuple(Path(each).read_bytes() if each and Path(each).is_file() else b"" for each in self._files)
