"""A script replaces the data directory without waiting for the old server to exit."""

from __future__ import annotations

import shutil
import signal
import socket
from collections.abc import Callable
from pathlib import Path

import grpc
import pytest

from pyetcd.pb import rpc_pb2 as rpc
from tests.servers import NotReady, Server, command_under_test

pytestmark = pytest.mark.all


def put(server: Server, key: bytes, count: int = 1) -> None:
    with grpc.insecure_channel(server.endpoint) as channel:
        call = channel.unary_unary("/etcdserverpb.KV/Put", rpc.PutRequest.SerializeToString, rpc.PutResponse.FromString)
        for _ in range(count):
            call(rpc.PutRequest(key=key), timeout=60, wait_for_ready=True)


def keys(server: Server) -> list[bytes]:
    with grpc.insecure_channel(server.endpoint) as channel:
        call = channel.unary_unary(
            "/etcdserverpb.KV/Range", rpc.RangeRequest.SerializeToString, rpc.RangeResponse.FromString
        )
        found = call(rpc.RangeRequest(key=b"\0", range_end=b"\0", keys_only=True), timeout=60, wait_for_ready=True)
        return [kv.key for kv in found.kvs]


def resume(server: Server) -> None:
    """Resume a paused server that has already received SIGTERM, and wait for the server to exit."""
    assert server.process is not None
    server.process.send_signal(signal.SIGCONT)
    assert server.process.wait(120) == -signal.SIGTERM


def successor(old: Server, folder: Path) -> Server:
    server = Server(command_under_test(), folder)
    server.data_dir = old.data_dir
    return server


def remove(directory: Path) -> None:
    shutil.rmtree(directory)


def empty(directory: Path) -> None:
    """Delete only the contents of the directory, as a script must do if the directory is a mounted volume."""
    for path in directory.iterdir():
        shutil.rmtree(path)


def empty_member(directory: Path) -> None:
    empty(directory / "member" / "snap")
    remove(directory / "member" / "wal")
    (directory / "member" / "lock").unlink()


def remove_files(directory: Path) -> None:
    for path in directory.rglob("*"):
        if path.is_file():
            path.unlink()


def move(directory: Path) -> None:
    directory.rename(directory.with_name("moved"))


def link(directory: Path) -> None:
    move(directory)
    (directory.parent / "elsewhere").mkdir()
    directory.symlink_to(directory.parent / "elsewhere")


@pytest.mark.parametrize(
    ("change", "told"),
    [
        (remove, "was removed or replaced"),
        (empty, "was removed or replaced"),
        (empty_member, "was removed or replaced"),
        (remove_files, "was removed or replaced"),
        (move, "was moved or covered by a mount"),
        (link, "was moved or covered by a mount"),
    ],
)
def test_old_server_does_not_modify_the_data_directory_of_a_new_server_while_shutting_down(
    tmp_path: Path, change: Callable[[Path], None], told: str
) -> None:
    """The new data directory replaced the old data directory at the same path."""
    old = Server(command_under_test(), tmp_path / "old")
    new = successor(old, tmp_path / "new")
    try:
        old.start()
        put(old, b"old", 50)
        assert old.process is not None
        old.process.send_signal(signal.SIGSTOP)
        old.process.send_signal(signal.SIGTERM)
        change(old.data_dir)
        is_refused = old.data_dir.exists() and not old.data_dir.is_symlink()
        if is_refused:  # the emptied directory is still locked
            with pytest.raises(NotReady, match="is in use by"):
                new.start()
            resume(old)
        new.start()
        put(new, b"during")
        if not is_refused:
            resume(old)
        put(new, b"then")
        new.stop()
        new.start()
        assert keys(new) == [b"during", b"then"]
        new.stop()
    finally:
        old.kill()
        new.kill()
    log = old.log.read_text()
    assert log.count(told) == 1 and "/proc/self" not in log and '"level":"error"' not in log


def test_no_data_is_lost_when_the_directory_is_moved_while_the_server_runs(tmp_path: Path) -> None:
    """After the move, the server writes more than one WAL segment, flushes, and shuts down cleanly."""
    server = Server(command_under_test(), tmp_path / "server")
    try:
        server.start()
        put(server, b"before")
        move(server.data_dir)
        with grpc.insecure_channel(server.endpoint) as channel:
            call = channel.unary_unary("/etcdserverpb.KV/Put", rpc.PutRequest.SerializeToString)
            for number in range(100):
                call(rpc.PutRequest(key=b"%d" % number, value=bytes(1_000_000)), timeout=60)
        assert server.stop() == -signal.SIGTERM
        assert not server.data_dir.exists() and '"level":"error"' not in server.log.read_text()
        server.data_dir = server.data_dir.with_name("moved")
        server.start()
        assert len(keys(server)) == 101
    finally:
        server.kill()


def test_stopping_server_does_not_remove_a_unix_socket_that_a_new_server_now_uses(tmp_path: Path) -> None:
    """A starting server takes over the socket path. A stopping server removes only its own socket."""
    path = tmp_path / "socket"
    old, new = (Server(command_under_test(), tmp_path / name) for name in ("old", "new"))
    for server in (old, new):
        server.flags = (f"--listen-client-urls=http://{server.endpoint},unix://{path}",)
    try:
        old.start()
        new.start()
        old.stop()
        with socket.socket(socket.AF_UNIX) as connection:
            connection.connect(str(path))
        new.stop()
        assert not path.exists()
    finally:
        old.kill()
        new.kill()
