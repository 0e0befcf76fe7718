"""Client URLs are parsed and bound as in Go."""

from __future__ import annotations

import socket

import pytest

from pyetcd.transport.http2.frames import PREFACE
from pyetcd.transport.net.address import Address, bind, format_peer, parse_url
from pyetcd.transport.net.protocol_detection import detect_protocol


@pytest.mark.parametrize(
    ("url", "address"),
    [
        ("http://localhost:2379", Address("http", "localhost", 2379)),
        ("http://127.0.0.1:0", Address("http", "127.0.0.1", 0)),
        ("http://[::1]:2379/", Address("http", "::1", 2379)),
        ("http://:2379", Address("http", "", 2379)),
    ],
)
def test_valid_url_is_parsed(url: str, address: Address) -> None:
    assert parse_url(url) == address


@pytest.mark.parametrize(
    "url", ["localhost:2379", "ftp://h:1", "http://h", "http://h:1/path", "http://h:x", "http://u@h:1"]
)
def test_invalid_url_is_rejected(url: str) -> None:
    with pytest.raises(ValueError):
        parse_url(url)


@pytest.mark.parametrize("host", ["", "0.0.0.0", "::"])
def test_unspecified_address_listens_on_ipv4_and_ipv6(host: str) -> None:
    listening = bind(Address("http", host, 0))
    with listening:
        port = listening.getsockname()[1]
        socket.create_connection(("127.0.0.1", port)).close()
        if listening.family == socket.AF_INET6:
            socket.create_connection(("::1", port)).close()


def test_listening_on_localhost_binds_an_ipv4_address() -> None:
    with bind(Address("http", "localhost", 0)) as listening:
        assert listening.family == socket.AF_INET


def test_binding_a_port_in_use_fails() -> None:
    with bind(Address("http", "127.0.0.1", 0)) as first, pytest.raises(OSError):
        bind(Address("http", "127.0.0.1", first.getsockname()[1]))


def test_port_can_be_shared_only_if_both_sockets_enable_reuse() -> None:
    with bind(Address("http", "127.0.0.1", 0), True) as first:
        taken = Address("http", "127.0.0.1", first.getsockname()[1])
        bind(taken, True).close()
        with pytest.raises(OSError, match=f"listen tcp 127.0.0.1:{taken.port}: bind: address already in use"):
            bind(taken)


def test_peer_addresses_are_formatted_as_in_grpc() -> None:
    assert format_peer(("127.0.0.1", 4711)) == "127.0.0.1:4711"
    assert format_peer(("::1", 4711, 0, 0)) == "[::1]:4711"
    assert format_peer(("::ffff:10.0.0.1", 4711, 0, 0)) == "10.0.0.1:4711"
    assert format_peer("") == "@"


def test_protocol_is_detected_from_the_first_bytes() -> None:
    for cut in range(len(PREFACE)):
        assert detect_protocol(PREFACE[:cut]) is None
    assert detect_protocol(PREFACE) == detect_protocol(PREFACE + b"more") == "grpc"
    assert detect_protocol(b"PRI * HTTP/2.0\r\n\r\nXX") == "neither"
    assert detect_protocol(b"GET / HT") is None
    assert detect_protocol(b"GET / HTTP/1.1\r\n") == detect_protocol(b"P\xff / HTTP/1.0\nHost: x") == "http"
    assert (
        detect_protocol(b"GET / HTTP/2.0\r\n") == detect_protocol(b"GET /\r\n") == detect_protocol(b"\r\n") == "neither"
    )
    assert detect_protocol(b"GET /" + b"x" * 4000) is None
    assert detect_protocol(b"GET /" + b"x" * 4100 + b" HTTP/1.1\r\n") == "neither"


def test_bound_socket_refuses_connections_until_it_starts_listening() -> None:
    """A second socket that is bound in the same way fails when it starts to listen."""
    with bind(Address("http", "127.0.0.1", 0), listen=False) as first:
        where = first.getsockname()
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection(where)
        with bind(Address("http", "127.0.0.1", where[1]), listen=False) as second:
            first.listen()
            socket.create_connection(where).close()
            with pytest.raises(OSError, match="in use"):
                second.listen()
