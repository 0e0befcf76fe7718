"""Servers are unaffected when the application forks a long-lived child, as multiprocessing, gunicorn and celery do."""

from __future__ import annotations

import atexit
import os
import resource
import signal
import socket
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from pyetcd.client import Client
from pyetcd.launch.ports import free_port
from pyetcd.testing import Etcd, EtcdCluster, EtcdProcess
from pyetcd.testing.existing_server import ExistingEtcd
from tests.servers import command_under_test
from tests.upstream_tools import needs_rocksdb, require_in_process_cluster

pytestmark = pytest.mark.filterwarnings("ignore:.*fork.*:DeprecationWarning")


def fork(work: Callable[[], object]) -> int:
    """Fork a child that runs ``work`` and then exits, even if ``work`` raises. Return the child's PID."""
    child = os.fork()
    if child:
        return child
    try:
        work()
    finally:
        os._exit(0)


@contextmanager
def living_child() -> Iterator[None]:
    child = fork(lambda: time.sleep(600))
    try:
        yield
    finally:
        os.kill(child, signal.SIGKILL)
        os.waitpid(child, 0)


def refuses(port: int) -> bool:
    try:
        socket.create_connection(("127.0.0.1", port), 60).close()
    except ConnectionRefusedError:
        return True
    return False


@pytest.mark.parametrize("where", ["memory", pytest.param("disk", marks=needs_rocksdb)])
@pytest.mark.parametrize("loop", ["uvloop", "asyncio"])
def test_server_can_be_restarted_on_its_port_while_a_forked_child_is_alive(
    tmp_path: Path, where: str, loop: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    if loop == "asyncio":
        monkeypatch.setitem(sys.modules, "uvloop", None)
    with Etcd(tmp_path / "data" if where == "disk" else None) as etcd, Client(etcd.url) as client:
        client.put("a", "1")
        with living_child():
            etcd.stop()
            assert refuses(etcd.port)
            etcd.start()
            assert client.get("a").text == "1"
            client.put("a", "2")


def test_server_can_be_stopped_after_a_fork_in_a_process_with_more_than_1024_open_file_descriptors() -> None:
    """The process has more descriptors than select() supports."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (min(hard, 4096), hard))
    others = [os.open(os.devnull, os.O_RDONLY) for _ in range(1100)]
    try:
        with Etcd() as etcd, living_child():
            etcd.stop()
            assert refuses(etcd.port)
    finally:
        for each in others:
            os.close(each)
        resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))


def test_disconnect_fault_works_while_a_forked_child_is_alive() -> None:
    with Etcd() as etcd, socket.create_connection(("127.0.0.1", etcd.port), 60) as connection:
        etcd.client().put("a", "1")  # ensures that the server has accepted the earlier connection
        with living_child():
            etcd.faults.cut_connections()
            assert connection.recv(1) == b""


def test_closing_the_server_in_a_forked_child_leaves_the_server_running_in_the_parent() -> None:
    """The child exits through the same ``with`` statement as the parent."""
    read, write = os.pipe()
    with Etcd() as etcd:

        def leave() -> None:
            os.write(write, b"running" if etcd.is_running else b"not here")
            etcd.__exit__()

        os.waitpid(fork(leave), 0)
        assert os.read(read, 10) == b"not here"
        assert etcd.client().put("a", "1") == 2
    os.close(read)
    os.close(write)


def test_forked_child_does_not_delete_the_data_directories_of_its_parent_on_exit() -> None:
    """The child runs Python's exit handlers, like a worker that calls sys.exit()."""
    process = EtcdProcess(command_under_test())
    with Etcd(tls=True) as etcd:
        assert etcd.tls_files is not None

        def end() -> None:
            process.close()
            atexit._run_exitfuncs()

        os.waitpid(fork(end), 0)
        assert Path(etcd.tls_files.ca).exists() and process.folder.exists()
    process.close()
    assert not process.folder.exists()


def test_forked_child_does_not_clean_up_the_keys_that_its_parent_wrote_to_a_shared_server() -> None:
    """The child closes the ExistingEtcd object that it inherited."""
    with Etcd() as etcd, ExistingEtcd(etcd.url, pytest.fail) as existing:
        existing.client().put("a", "1")
        os.waitpid(fork(existing.close), 0)
        assert existing.client().get("a")


def test_cluster_fails_over_while_forked_child_is_alive() -> None:
    require_in_process_cluster()
    with EtcdCluster(3) as cluster:
        client = cluster.client()
        client.put("a", "1")
        with living_child():
            leader = cluster.leader
            leader.stop()
            assert refuses(leader.port)
            client.put("a", "2")
            leader.start()
            assert leader.client().get("a").text == "2"


def test_child_and_parent_get_different_free_ports() -> None:
    """Both processes may start servers."""
    free_port()
    read, write = os.pipe()
    os.waitpid(fork(lambda: os.write(write, b"%d" % free_port())), 0)
    assert int(os.read(read, 10)) != free_port()
    os.close(read)
    os.close(write)
