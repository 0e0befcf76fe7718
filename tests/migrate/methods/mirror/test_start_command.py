"""``pyetcd migrate --from URL`` as a person runs it: on a terminal, with ``--once``, and stopped at any moment."""

from __future__ import annotations

import json
import os
import pty
import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from pyetcd.cli.migrate.terminal_output import as_sentence
from pyetcd.remote_cluster.client import ClusterClient
from tests.cli.test_startup_error import on_a_terminal
from tests.docs.shell import url_flags
from tests.migrate.migration_process import Mirror
from tests.migrate.source_clusters import SecuredSource, three_member_cluster
from tests.migrate.workload import Client, Writer, until
from tests.servers import Server, command_under_test, free_ports
from tests.upstream_tools import require_tool


def urls() -> list[str]:
    return url_flags(f"http://127.0.0.1:{next(free_ports)}")


def copy_once(folder: Path, *flags: str) -> dict[str, Any]:
    command = [*command_under_test(), "migrate", "--once", "--json", *urls(), *flags]
    done = subprocess.run(command, cwd=folder, capture_output=True, timeout=240)
    assert done.returncode == 0, done.stderr.decode()
    return dict(json.loads(done.stdout))


@pytest.mark.parametrize(
    ("line", "sentence"),
    [
        ({"level": "info", "msg": "ready to serve client requests"}, ""),
        ({"level": "warn", "msg": "simple token is not cryptographically signed"}, ""),
        ({"level": "info", "msg": "mirror: recovered: the mirror"}, "Recovered: the mirror."),
        ({"level": "warn", "msg": "mirror: waiting", "problem": "refused"}, "Warning: waiting: refused"),
        (
            {"level": "fatal", "msg": "discovery failed", "error": "in use", "flags": "--listen-peer-urls"},
            "Error: in use; choose another address with --listen-peer-urls",
        ),
    ],
)
def test_terminal_shows_a_log_line_only_if_it_is_an_error_or_is_about_the_migration(
    line: dict[str, str], sentence: str
) -> None:
    assert as_sentence(line) == sentence


@contextmanager
def running_on_a_terminal(folder: Path, words: list[str], until_text: bytes) -> Iterator[str]:
    """Run ``pyetcd`` on a pseudo-terminal, and yield its output once the output contains ``until_text``."""
    ours, theirs = pty.openpty()
    with subprocess.Popen([*command_under_test(), *words], cwd=folder, stdout=theirs, stderr=theirs) as process:
        os.close(theirs)
        try:
            seen = b""
            while until_text not in seen:
                seen += os.read(ours, 4096)
            yield seen.decode()
        finally:
            process.kill()
            os.close(ours)


@pytest.mark.all
def test_migrate_commands_print_text_instead_of_json_in_a_terminal(source: Server, tmp_path: Path) -> None:
    """The commands also find the data directory without the --data-dir flag."""
    Client(source.endpoint).put(b"k", b"v")
    words = ["migrate", f"--from={source.url}", *urls()]
    with running_on_a_terminal(tmp_path, words, b"Make the mirror the primary") as output:
        assert "migrated.etcd" in output and "The mirror follows the source" in output
        for command, exit_status, text in (
            ("cutover --dry-run", 0, "The cutover is blocked: no verification has passed"),
            ("cutover --check", 1, "BLOCKED"),
            ("verify", 0, "1 compared, all equal"),
            ("status", 0, "following (replicating from the source)"),
            ("cutover --max-pause=60 --max-lag-seconds=60", 0, "Write pause"),
            ("status", 0, "have the same history and revision numbers"),
            ("stop --complete", 0, "--listen-client-urls"),
            ("stop", 0, "have stopped"),
            ("status", 0, "not running"),
        ):
            status, printed = on_a_terminal(["migrate", *command.split()], tmp_path)
            assert (status, text in printed) == (exit_status, True), printed
            output += printed
    assert '{"' not in output
    assert "mirror follows" in (tmp_path / "migrated.etcd/migrate/log.jsonl").read_text()


@pytest.mark.all
def test_interactive_start_gives_up_and_leaves_no_directory_if_the_source_never_responds(tmp_path: Path) -> None:
    status, output = on_a_terminal(["migrate", f"--from=127.0.0.1:{next(free_ports)}", *urls()], tmp_path)
    assert status == 1 and "Error: " in output and not os.listdir(tmp_path)


@pytest.mark.all
def test_one_time_copy_transfers_all_data_without_changing_the_source_cluster(source: Server, tmp_path: Path) -> None:
    old = Client(source.endpoint)
    old.put(b"plain", b"1")
    revision = old.put(b"leased", b"2", old.grant(600))
    summary = copy_once(tmp_path, f"--from={source.url}", f"--data-dir={tmp_path}/copy/data")
    assert [summary[name] for name in ("passed", "keys", "revision", "leases", "users")] == [True, 2, revision, 1, 0]
    assert summary["bytes"] > 0 and old.revision() == revision and os.listdir(tmp_path / "copy/data") == ["member"]
    with Server(command_under_test(), tmp_path / "copy") as copy:
        new = Client(copy.endpoint)
        assert new.get_all().kvs == old.get_all().kvs and new.put(b"k", b"v") == revision + 1


@pytest.mark.all
def test_one_time_copy_can_reuse_the_data_directory_of_a_killed_live_migration(source: Server, mirror: Mirror) -> None:
    """Clients keep writing to the source during the copy."""
    mirror.kill()
    writer = Writer("w", source.endpoint)
    writer.start()
    assert until(lambda: writer.acknowledged > 20)
    revision = Client(source.endpoint).revision()
    assert copy_once(mirror.folder, f"--from={source.url}", f"--data-dir={mirror.data_dir}")["revision"] >= revision


@pytest.mark.all
def test_resumed_one_time_copy_starts_over_if_the_source_cluster_was_compacted(source: Server, mirror: Mirror) -> None:
    mirror.kill()
    old = Client(source.endpoint)
    revision = [old.put(b"k", b"%d" % n) for n in range(5)][-1]
    old.compact(revision)
    assert copy_once(mirror.folder, f"--from={source.url}", f"--data-dir={mirror.data_dir}")["revision"] == revision


@pytest.mark.all
def test_one_time_copy_reads_tls_files_and_credentials_from_environment_variables(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The copy includes the users of the source."""
    secured = SecuredSource(tmp_path / "source", "secret")
    for name, value in {**secured.files, "user": "root:secret"}.items():
        monkeypatch.setenv(f"ETCDCTL_{name.upper()}", str(value))
    try:
        summary = copy_once(tmp_path, f"--from={secured.endpoint}")
    finally:
        secured.server.kill()
    assert (summary["users"], summary["auth_enabled"]) == (1, True)


@pytest.mark.all
def test_one_time_copy_succeeds_from_a_source_member_that_has_lost_its_quorum(tmp_path: Path) -> None:
    members = three_member_cluster(require_tool("etcd"), tmp_path)
    survivor = ClusterClient([members[0].endpoint])
    try:
        for member in members:
            member.launch()
        assert until(members[0].is_ready)
        client = Client(members[0].endpoint)
        revision = client.put(b"k", b"v", client.grant(600))
        members[1].kill()
        members[2].kill()
        assert until(lambda: not survivor.status().leader)
        summary = copy_once(tmp_path, f"--from={members[0].url}")
    finally:
        survivor.close()
        for member in members:
            member.kill()
    assert (summary["revision"], summary["leases"], summary["has_quorum"]) == (revision, 1, False)


@pytest.mark.all
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
@pytest.mark.parametrize("moment", ["starting the migration", "ready to serve", "mirror follows"])
def test_migration_logs_no_traceback_when_it_receives_sigint_or_sigterm_at_any_stage(
    source: Server, tmp_path: Path, moment: str, number: int
) -> None:
    Writer("w", source.endpoint).start()
    with subprocess.Popen(Mirror([source.endpoint], tmp_path).arguments(), stderr=subprocess.PIPE, text=True) as start:
        assert start.stderr is not None and any(moment in line for line in start.stderr)
        start.send_signal(number)
        log = start.stderr.read()
    assert "Traceback" not in log and '"level":"error"' not in log
