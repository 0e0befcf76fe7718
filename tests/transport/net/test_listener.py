"""The listener with real sockets and real clients, on every event loop."""

from __future__ import annotations

import http.client
import queue
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import BinaryIO

import grpc
import pytest

from pyetcd.transport.http2 import frames as f
from tests.transport.http2.peer import DOWN, ECHO, ROPE, UNARY, WAIT, Raw, headers, message, parse_frames

ROOT = Path(__file__).parents[3]


class Server:
    """Starts a server process and sends commands to the process."""

    def __init__(self, loop: str) -> None:
        command = [sys.executable, "-m", "tests.transport.net.serving", loop]
        pipe = subprocess.PIPE
        self.process = subprocess.Popen(command, cwd=ROOT, stdin=pipe, stdout=pipe, text=True, bufsize=1)
        self.name = self.line()
        self.port = int(self.name.rpartition(":")[2])

    def line(self) -> str:
        assert self.process.stdout is not None
        return self.process.stdout.readline().strip()

    def tell(self, command: str) -> None:
        assert self.process.stdin is not None
        self.process.stdin.write(command + "\n")
        self.process.stdin.flush()

    def open(self) -> tuple[int, int, int]:
        """Return the numbers of open gRPC connections, other open connections, and all accepted connections."""
        self.tell("open")
        sessions, others, opened = map(int, self.line().split())
        return sessions, others, opened

    def connect(self) -> socket.socket:
        connection = socket.create_connection(("127.0.0.1", self.port))
        connection.settimeout(60)
        return connection


@pytest.fixture(params=["uvloop", pytest.param("asyncio", marks=pytest.mark.all)])
def server(request: pytest.FixtureRequest) -> Iterator[Server]:
    server = Server(request.param)
    try:
        yield server
    finally:
        server.process.kill()
        server.process.communicate()


@pytest.fixture
def channel(server: Server) -> Iterator[grpc.Channel]:
    options = [("grpc.max_receive_message_length", -1)]
    with grpc.insecure_channel(f"127.0.0.1:{server.port}", options=options) as channel:
        yield channel


def read_until_closed(connection: socket.socket) -> bytes:
    received = b""
    while data := connection.recv(65536):
        received += data
    return received


def test_listener_for_localhost_binds_to_127_0_0_1(server: Server) -> None:
    assert server.name.startswith("127.0.0.1:")


def test_grpc_and_http_are_served_on_one_port(server: Server, channel: grpc.Channel) -> None:
    assert channel.unary_unary(UNARY.decode())(b"hello", timeout=60) == b"hello"
    assert list(channel.unary_stream(DOWN.decode())(b"down", timeout=60)) == [b"down"] * 3
    bodies = [b"a", b"b" * 200_000, b""]
    assert list(channel.stream_stream(ECHO.decode())(iter(bodies), timeout=60)) == bodies
    page = http.client.HTTPConnection("127.0.0.1", server.port, timeout=60)
    page.request("GET", "/", headers={"Upgrade": "h2c", "Connection": "Upgrade, HTTP2-Settings"})
    assert page.getresponse().read() == b"over HTTP/1.1\n"
    page.request("POST", "/", body=bytes(3_000_000))
    assert page.getresponse().read() == bytes(3_000_000)
    assert server.open() == (1, 1, 2)


def test_preface_sent_byte_by_byte_is_accepted(server: Server) -> None:
    raw = Raw(greet=False)
    request = f.PREFACE + f.settings_frame({}) + raw.call(1, b"slow")
    with server.connect() as connection:
        for index in range(40):
            connection.sendall(request[index : index + 1])
            time.sleep(0.001)
        connection.sendall(request[40:])
        received = b""
        while message(b"slow") not in received:
            received += connection.recv(65536)


@pytest.mark.parametrize(
    "greeting", [b"INVALID CONNECTION PREFACE\r\n\r\n", b"\x16\x03\x01" + bytes(4096), b"x" * 5000]
)
def test_connection_that_uses_an_unknown_protocol_is_closed_without_a_response(server: Server, greeting: bytes) -> None:
    with server.connect() as connection:
        connection.sendall(greeting)
        with suppress(ConnectionResetError):
            assert read_until_closed(connection) == b""


def test_large_response_is_streamed_and_does_not_block_other_requests_on_the_connection(
    server: Server, channel: grpc.Channel
) -> None:
    """The client allows one million bytes of the large response for each small request that it makes."""
    assert len(channel.unary_unary(ROPE.decode())(b"", timeout=60)) == 50_000_000
    raw, million = Raw(greet=False), 1_000_000
    with server.connect() as connection, connection.makefile("rb") as frames:
        connection.sendall(f.PREFACE + f.settings_frame({f.INITIAL_WINDOW_SIZE: million}) + f.window_frame(0, 1 << 30))
        connection.sendall(raw.call(1, fields=headers(ROPE)))
        for stream in range(3, 13, 2):
            connection.sendall(f.window_frame(1, million) + raw.call(stream))
            assert next_ended(frames) == stream


def next_ended(frames: BinaryIO) -> int:
    """Read frames until a stream ends, and return the ID of that stream."""
    while True:
        word, flags, stream = f.FRAME.unpack(frames.read(9))
        frames.read(word >> 8)
        if word & 0xFF == f.HEADERS and flags & f.END_STREAM:
            return int(stream)


def test_large_http_response_arrives_intact_for_a_slow_reader(server: Server) -> None:
    page = http.client.HTTPConnection("127.0.0.1", server.port, timeout=60)
    page.request("GET", "/large")
    time.sleep(0.2)
    assert len(page.getresponse().read()) == 160 * 65536


def test_a_client_that_never_reads_does_not_fill_memory(server: Server, channel: grpc.Channel) -> None:
    raw = Raw(greet=False)
    with server.connect() as connection:
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        connection.sendall(
            f.PREFACE + f.settings_frame({f.INITIAL_WINDOW_SIZE: 2**31 - 1}) + f.window_frame(0, 2**31 - 70_000)
        )
        for stream in range(1, 41, 2):
            connection.sendall(raw.call(stream, fields=headers(ROPE)))
        time.sleep(0.3)
        status = Path(f"/proc/{server.process.pid}/status").read_text()
        resident = int(status.split("VmRSS:")[1].split()[0])
        assert resident < 150_000, "the twenty pending responses of 50 MB must not be buffered in memory"
        assert channel.unary_unary(UNARY.decode())(b"others live", timeout=60) == b"others live"


def test_client_receives_goaway_even_if_the_server_has_unread_input(server: Server) -> None:
    """GOAWAY arrives although the client has sent more than the server read."""
    with server.connect() as connection:
        connection.sendall(f.PREFACE + f.settings_frame({}) + f.frame(f.PING, 0, 1, bytes(8)) + bytes(100_000))
        frames = parse_frames(read_until_closed(connection))
    kind, _, _, payload = frames[-1]
    assert kind == f.GOAWAY and f.U32.unpack_from(payload, 4)[0] == f.ErrorCode.PROTOCOL_ERROR


def test_server_enforces_the_grpc_timeout(server: Server) -> None:
    """This client has no timer, so the deadline must come from the server."""
    raw = Raw(greet=False)
    with server.connect() as connection:
        request = raw.call(1, fields=headers(WAIT, (b"grpc-timeout", b"200m")))
        begin = time.monotonic()
        connection.sendall(f.PREFACE + f.settings_frame({}) + request)
        received = b""
        while b"context deadline exceeded" not in received:
            received += connection.recv(65536)
        assert time.monotonic() - begin > 0.15


def test_graceful_stop_finishes_running_calls_and_closes_idle_connections(
    server: Server, channel: grpc.Channel
) -> None:
    """The server exits after the running call has finished."""
    stream = channel.stream_stream(ECHO.decode())
    with server.connect() as idle:
        requests: queue.Queue[bytes | None] = queue.Queue()
        requests.put(b"one")
        answers = stream(iter(requests.get, None), timeout=30)
        assert next(answers) == b"one"
        server.tell("stop 20")
        with suppress(ConnectionResetError):
            assert read_until_closed(idle) == b""
        requests.put(b"two")
        assert next(answers) == b"two"
        requests.put(None)
        assert list(answers) == []
    assert server.line() == "stopped"
    assert server.process.wait(20) == 0


def test_stop_does_not_wait_for_idle_keep_alive_connections(server: Server) -> None:
    """Clients and peers keep such connections open between requests."""
    with server.connect() as connection:
        connection.sendall(b"GET / HTTP/1.1\r\nHost: x\r\n\r\n")
        assert connection.recv(1000)
        server.tell("stop 1000")
        assert server.line() == "stopped"


def test_calls_in_progress_fail_when_the_shutdown_grace_period_ends(server: Server, channel: grpc.Channel) -> None:
    waiting = channel.unary_unary(WAIT.decode()).future(b"", timeout=30)
    assert channel.unary_unary(UNARY.decode())(b"x", timeout=60) == b"x"
    server.tell("stop 0.3")
    assert server.line() == "stopped"
    assert waiting.exception(20).code() is grpc.StatusCode.UNAVAILABLE


def test_http_connection_closes_if_the_request_uses_http_1_0_or_asks_to_close(server: Server) -> None:
    for request in (b"GET / HTTP/1.0\r\n\r\n", b"GET / HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n"):
        with server.connect() as connection:
            connection.sendall(request)
            assert read_until_closed(connection).endswith(b"over HTTP/1.1\n")


def test_buffered_response_is_fully_sent_before_the_connection_closes(server: Server) -> None:
    with server.connect() as connection:
        connection.sendall(b"GET /large HTTP/1.0\r\n\r\n")
        time.sleep(0.3)
        assert len(read_until_closed(connection).partition(b"\r\n\r\n")[2]) == 160 * 65536
