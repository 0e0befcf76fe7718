"""A key-by-key initial copy is throttled, killed and resumed, and then replicated and verified."""

from __future__ import annotations

import signal
import subprocess
from pathlib import Path

import pytest
from pyetcd.migrate.runner.control_socket import NotRunning, send_command

from tests.migrate.migration_process import Mirror, run_subcommand, upstream_server
from tests.migrate.workload import Client, Writer, until
from tests.upstream_tools import require_tool


@pytest.mark.all
def test_key_by_key_initial_copy_resumes_after_the_migration_process_is_killed(tmp_path: Path) -> None:
    require_tool("etcd")
    source = upstream_server(tmp_path / "source")
    source.start()
    client = Client(source.endpoint)
    for n in range(60):
        client.txn({b"/k/%02d/%03d" % (n, m): b"x" * 900 for m in range(100)}, [])
    lease = client.grant(700)
    client.put(b"held", b"1", lease)
    mirror = Mirror([source.endpoint], tmp_path / "mirror", "--copy=range")
    slow = subprocess.Popen([*mirror.arguments(), "--max-rate=200000"], stderr=subprocess.DEVNULL)
    writer = Writer("w", source.endpoint)
    try:
        assert until(lambda: copied(mirror.data_dir) > 0)
        pinned = client.revision()
        writer.start()
        slow.send_signal(signal.SIGKILL)
        slow.wait()
        mirror.start()
        assert until(lambda: mirror.has(client.revision() - 50))
        here = Client(mirror.endpoint)
        outcome = run_subcommand("verify", mirror.data_dir)
        assert outcome["passed"] and outcome["hash"]["equal"] is None
        writer.finish()
        last = client.revision()
        assert until(lambda: mirror.has(last))
        assert here.get_all(last).kvs == client.get_all(last).kvs
        # the copy kept its pinned revision across the kill
        assert here.get_all(pinned).kvs == client.get_all(pinned).kvs
        assert here.time_to_live(lease).keys == [b"held"]
        assert run_subcommand("cutover", mirror.data_dir, "--fence", "corrupt")["revision"] >= last
        revision = here.put(b"new", b"1")
        assert until(lambda: client.revision() >= revision and b"new" in {kv.key for kv in client.get_all().kvs})
    finally:
        slow.kill()
        slow.wait()
        mirror.kill()
        source.kill()


def copied(data_dir: Path) -> int:
    """Return the bytes read so far."""
    try:
        shown = send_command(data_dir, "status").get("copy", {})
    except NotRunning:
        return 0
    return int(shown["done"]) if shown.get("what") == "reading" else 0
