"""The access log works with external rotation, a socket as standard output, and a named pipe."""

import os
import socket
import subprocess
import sys
from contextlib import closing

import pytest

from pyetcd.operations.logs.background_writer import BackgroundFile
from pyetcd.testing import Etcd
from tests.compat.replay.replaying import RawClient


@pytest.mark.parametrize("is_recreated", [False, True])
def test_lines_go_to_the_configured_path_after_the_file_is_renamed(tmp_path, is_recreated):
    file = BackgroundFile(str(path := tmp_path / "access.log"), 0, 0)
    file.open()
    file.start()
    path.rename(tmp_path / "access.log.1")
    if is_recreated:
        path.touch()
    file.add("after\n")
    file.close(60)
    assert path.read_text() == "after\n"


def test_lines_reach_standard_output_if_it_is_a_socket():
    code = "from pyetcd.operations.logs.rotation import *; RotatingFile('/dev/stdout', Rotation()).append(b'line')"
    ours, theirs = socket.socketpair()
    with ours, theirs:
        subprocess.run([sys.executable, "-c", code], stdout=theirs, check=True)
        assert ours.recv(10) == b"line"


def test_server_starts_before_its_named_pipe_has_a_reader(tmp_path):
    os.mkfifo(path := tmp_path / "pipe")
    with Etcd(flags=[f"--access-log={path}"]) as etcd, closing(RawClient(etcd.endpoint)) as client:
        client("KV.Put", key=b"marker")
        with path.open() as pipe:
            assert any("marker" in line for line in pipe)
