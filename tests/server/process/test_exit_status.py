"""The process exits on its own with the correct status, whatever causes the shutdown and whenever it happens."""

from __future__ import annotations

import json
import os
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import grpc
import pytest

from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.transport.http2.frames import PREFACE
from tests.migrate.migration_process import Mirror, run_subcommand, upstream_server
from tests.servers import UPSTREAM_ETCD, Server, command_under_test
from tests.upstream_tools import require_tool

pytestmark = pytest.mark.all

TERM, INT = signal.SIGTERM, signal.SIGINT
PATIENCE = 120  # seconds; long enough to distinguish a hang from a slow machine
Moment = Callable[[Server, ExitStack], None]


@pytest.fixture
def server(tmp_path: Path) -> Iterator[Server]:
    server = Server(command_under_test(), tmp_path)
    yield server
    server.kill()


def ended(server: Server, *signals: signal.Signals) -> int:
    """Send the signals, and return the exit status.

    Later signals are sent after the server has logged the first signal.
    """
    assert server.process is not None
    for place, number in enumerate(signals):
        while place and server.process.poll() is None and b"received signal" not in server.log.read_bytes():
            time.sleep(0.005)
        server.process.send_signal(number)
    return server.process.wait(PATIENCE)


# -- while serving -----------------------------------------------------------------------------------------------------


def connect(server: Server, opened: ExitStack, *said: bytes) -> socket.socket:
    """Return a connection that the server has accepted and read from, as far as a client can determine."""
    connection = opened.enter_context(socket.create_connection(("127.0.0.1", server.client_port)))
    for piece in said:
        connection.sendall(piece)
    with socket.create_connection(("127.0.0.1", server.client_port), PATIENCE) as later:
        later.sendall(b"GET /version HTTP/1.0\r\n\r\n")
        while later.recv(4096):
            pass
    return connection


def nobody(server: Server, opened: ExitStack) -> None:
    pass


def silent(server: Server, opened: ExitStack) -> None:
    connect(server, opened)


def just_closed(server: Server, opened: ExitStack) -> None:
    for _ in range(20):
        socket.create_connection(("127.0.0.1", server.client_port)).close()


def half_a_line(server: Server, opened: ExitStack) -> None:
    connect(server, opened, b"GET /hea")


def half_a_preface(server: Server, opened: ExitStack) -> None:
    connect(server, opened, PREFACE[:10])


def only_a_preface(server: Server, opened: ExitStack) -> None:
    connect(server, opened, PREFACE)


def half_a_handshake(server: Server, opened: ExitStack) -> None:
    connect(server, opened, b"\x16\x03\x01\x02\x00\x01")


def half_a_body(server: Server, opened: ExitStack) -> None:
    connect(server, opened, b"POST /v3/kv/range HTTP/1.1\r\nHost: x\r\nContent-Length: 100\r\n\r\n{")


def kept_alive(server: Server, opened: ExitStack) -> None:
    assert connect(server, opened, b"GET /version HTTP/1.1\r\nHost: x\r\n\r\n").recv(4096)


def unread_answers(server: Server, opened: ExitStack) -> None:
    with grpc.insecure_channel(server.endpoint) as channel:
        put = channel.unary_unary("/etcdserverpb.KV/Put", rpc.PutRequest.SerializeToString)
        put(rpc.PutRequest(key=b"a", value=bytes(1_400_000)), timeout=PATIENCE)
    body = b'{"key":"YQ=="}'
    request = b"POST /v3/kv/range HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body)
    connect(server, opened, request * 10)


def a_watch(server: Server, opened: ExitStack) -> None:
    body = b'{"create_request":{"key":"YQ=="}}'
    head = b"POST /v3/watch HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n" % len(body)
    assert connect(server, opened, head + body).recv(4096)


@pytest.mark.parametrize(
    ("moment", "signals"),
    [
        (nobody, (TERM,)),
        (silent, (TERM,)),
        (just_closed, (INT,)),
        (half_a_line, (TERM,)),
        (half_a_preface, (INT,)),
        (only_a_preface, (TERM,)),
        (half_a_body, (TERM, INT)),
        (kept_alive, (INT,)),
        (unread_answers, (INT, TERM, TERM)),
        (a_watch, (TERM,)),
    ],
)
def test_signal_stops_the_server_cleanly_in_any_connection_state(
    server: Server, moment: Moment, signals: tuple[signal.Signals, ...]
) -> None:
    server.start()
    with ExitStack() as opened:
        moment(server, opened)
        assert ended(server, *signals) == -signals[0]
    ends_in_order(server)


def test_sigterm_stops_the_server_cleanly_during_a_tls_handshake(tmp_path: Path) -> None:
    server = Server(command_under_test(), tmp_path)
    server.flags = (f"--listen-client-urls=http://{server.endpoint},https://{server.endpoint}", "--auto-tls")
    try:
        server.start()
        with ExitStack() as opened:
            silent(server, opened)
            half_a_handshake(server, opened)
            assert ended(server, TERM) == -TERM
    finally:
        server.kill()
    ends_in_order(server)


def test_migration_process_exits_cleanly_on_sigterm_and_on_the_stop_command(tmp_path: Path) -> None:
    """A mirror is a member with additional replication threads."""
    require_tool("etcd")
    source = upstream_server(tmp_path / "source")
    mirror = Mirror([source.endpoint], tmp_path / "mirror")
    try:
        source.start()
        mirror.start()
        with ExitStack() as opened:
            silent(mirror, opened)
            assert ended(mirror, TERM) == -TERM
        ends_in_order(mirror)
        mirror.start()
        with ExitStack() as opened:
            silent(mirror, opened)
            run_subcommand("stop", mirror.data_dir)
            assert ended(mirror) == 0
        ends_in_order(mirror)
        assert mirror.log.read_text().count("automatic compaction is unknown") == 1
    finally:
        mirror.kill()
        source.kill()


def ends_in_order(server: Server) -> None:
    """Check that the server shuts down cleanly, before its shutdown deadline."""
    last = json.loads(server.log.read_text().splitlines()[-1])
    assert last["msg"] == "closed etcd server"
    assert '"level":"error"' not in server.log.read_text()


# -- during startup ----------------------------------------------------------------------------------------------------


def a_certificate(server: Server) -> str:
    server.flags = (f"--listen-client-urls=https://{server.endpoint}", "--cert-file={fifo}", "--key-file={fifo}")
    return "starting with client TLS"


def a_long_log(server: Server) -> str:
    server.start()
    server.stop()
    (segment,) = (server.data_dir / "member" / "wal").glob("*.wal")
    segment.unlink()
    os.mkfifo(segment)
    return "starting an etcd server"


def an_import(server: Server) -> str:
    (server.data_dir / "member" / "snap").mkdir(parents=True)
    os.mkfifo(server.data_dir / "member" / "snap" / "db")
    return "configuring client listeners"


@pytest.mark.parametrize("number", [TERM, INT])
@pytest.mark.parametrize("held_by", [a_certificate, a_long_log, an_import])
def test_signal_during_startup_terminates_the_process(
    server: Server, held_by: Callable[[Server], str], number: signal.Signals
) -> None:
    """Each startup blocks on a pipe that has no writer. etcd also terminates immediately and logs nothing."""
    reached = held_by(server)
    os.mkfifo(server.folder / "fifo")
    server.flags = tuple(flag.format(fifo=server.folder / "fifo") for flag in server.flags)
    begun = server.launch()
    assert server.process is not None
    until = time.monotonic() + PATIENCE
    while reached not in server.log.read_text()[begun:]:
        assert server.process.poll() is None and time.monotonic() < until, server.log.read_text()
        time.sleep(0.01)
    assert ended(server, number) == -number


# -- failed startup ----------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    "flag",
    [
        "--auth-token=nonsense",
        "--auth-token=jwt,sign-method=RS256",
        "--listen-client-urls=http://127.0.0.1:{taken}",
        "--listen-metrics-urls=http://127.0.0.1:{taken}",
        "--listen-client-urls=https://127.0.0.1:{free} --cert-file=/none --key-file=/none",
    ],
)
def test_failed_startup_has_the_same_exit_status_and_fatal_error_as_etcd(tmp_path: Path, flag: str) -> None:
    require_tool("etcd")
    endings = []
    with socket.create_server(("127.0.0.1", 0)) as taken:
        for name, command in (("official", UPSTREAM_ETCD), ("ours", command_under_test())):
            server = Server(command, tmp_path / name)
            flags = flag.format(taken=taken.getsockname()[1], free=server.client_port)
            server.flags = tuple(flags.split())
            server.launch()
            try:
                status = ended(server)
            finally:
                server.kill()
            # Other goroutines of etcd can still log between its fatal error and its exit.
            lines = server.log_text().splitlines()
            fatal = json.loads(next(line for line in lines if '"level":"fatal"' in line))
            endings.append((status, fatal["msg"], fatal["error"]))
    assert json.loads(lines[-1]) == fatal, "the fatal error must be pyetcd's last log line"
    assert endings[0] == endings[1] and endings[1][0] == 1


# -- blocked shutdown --------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("status", [-TERM, -INT, 0, 1])
@pytest.mark.parametrize("held", ["threading.Event().wait()", "os.read(os.pipe()[0], 1)", "0"])
def test_process_exits_at_the_shutdown_deadline_even_if_its_threads_are_blocked(status: int, held: str) -> None:
    """The main thread may be blocked in Python or in the kernel, and a background thread never finishes."""
    program = f"""
import os, signal, threading
from pyetcd.server.process.signals import exit_after, on_stop_signals
on_stop_signals(print)
threading.Thread(target=threading.Event().wait).start()
exit_after(0.01, lambda: {status}, lambda: print("told", flush=True))
{held}
"""
    ran = subprocess.run([sys.executable, "-c", program], stdout=subprocess.PIPE, timeout=PATIENCE)
    assert (ran.returncode, ran.stdout) == (status, b"told\n")
