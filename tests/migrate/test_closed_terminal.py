"""A move, a mirror and an export outlive their terminal, and keep logging."""

import json
import os
import pty
import signal
import subprocess
from contextlib import ExitStack, suppress

import grpc
import pytest

from tests.migrate.methods.move.move_process import Move
from tests.migrate.migration_process import Mirror, upstream_server
from tests.migrate.workload import Client, until
from tests.variants import further

pytestmark = pytest.mark.all


def replicates(source, target, key):
    def has_key():
        with suppress(grpc.RpcError):
            return key in {kv.key for kv in Client(target.endpoint).get_all().kvs}

    Client(source.endpoint).put(key, b"")
    return until(has_key)


@pytest.mark.parametrize("method", ["move", further("mirror"), further("export")])
def test_replication_continues_and_logs_to_a_file_after_its_terminal_closes(source, tmp_path, method):
    with ExitStack() as stack:
        if method == "mirror":
            target = Mirror([source.endpoint], tmp_path / "mirror")
            command, data_dir = target.arguments(), target.data_dir
        else:
            target = stack.enter_context(upstream_server(tmp_path / "target", "--initial-cluster-token=target"))
            move = Move(source, target, tmp_path)
            command, data_dir = move.arguments("start" if method == "move" else "export"), move.state
        log = data_dir / "migrate" / "log.jsonl"
        for stop in (signal.SIGINT, signal.SIGTERM):
            ours, theirs = pty.openpty()
            streams = dict.fromkeys(("stdin", "stdout", "stderr"), theirs)
            process = subprocess.Popen(["setsid", "--ctty", *command], env={**os.environ, "TERM": "dumb"}, **streams)
            stack.enter_context(process)
            stack.callback(process.kill)
            os.close(theirs)
            assert replicates(source, target, b"before %d" % stop)
            os.close(ours)
            assert until(lambda pid=process.pid: os.readlink(f"/proc/{pid}/fd/2") == str(log))
            assert replicates(source, target, b"after %d" % stop)
            if stop == signal.SIGINT:
                size = log.stat().st_size
                source.kill()
                assert until(lambda size=size: log.stat().st_size > size)
                source.start()
                assert replicates(source, target, b"after the outage")
            process.send_signal(stop)
            assert process.wait(60) in (0, -stop)
        assert all(json.loads(line)["msg"] for line in log.read_text().splitlines() if line)
