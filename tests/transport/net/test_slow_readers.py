"""Connections of clients that read slowly or stop reading for a while."""

from __future__ import annotations

import socket
import sys
from typing import Any

import pytest

from pyetcd.transport.net.address import set_tcp_options


@pytest.mark.skipif(sys.platform != "linux", reason="other systems have no TCP_USER_TIMEOUT")
@pytest.mark.parametrize(("given", "kept"), [((), 0), ((5.0,), 5000)])
def test_tcp_user_timeout_is_set_only_when_requested(given: Any, kept: int) -> None:
    """Linux counts a closed window as unacknowledged data, so the timeout would reset a client that stops reading."""
    with socket.create_server(("127.0.0.1", 0)) as port, socket.create_connection(port.getsockname()) as connected:
        set_tcp_options(connected, *given)
        assert connected.getsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT) == kept
        assert connected.getsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE) == 30
