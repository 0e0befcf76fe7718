"""Only one process uses a data directory, and that directory is the intended one and has the expected contents."""

from __future__ import annotations

import os
import shutil
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

import pytest
from pyetcd.migrate.methods.mirror.migration import Migration
from pyetcd.migrate.runner.control_socket import NotRunning, send_command
from pyetcd.migrate.state.options import MigrationOptions
from pyetcd.migrate.state.state_file import StateFile
from pyetcd.migrate.state.states import State

from pyetcd.operations.logs.logger import Logger, LogOutput
from pyetcd.server.datadir.import_snapshot import MirrorBuilder
from pyetcd.storage.wal import create_wal
from pyetcd.storage.wal_reader import read_wal
from tests.migrate.migration_process import Mirror, run_subcommand
from tests.migrate.workload import Client, until
from tests.server.history import fingerprint
from tests.servers import ADVERTISED_PEER, NotReady, Server, command_under_test

pytestmark = pytest.mark.all

PATIENCE = 300


@pytest.fixture
def servers() -> Iterator[list[Server]]:
    """Return a list of servers that are killed after the test."""
    started: list[Server] = []
    yield started
    for server in started:
        server.kill()


@pytest.fixture
def source(tmp_path: Path, servers: list[Server]) -> Server:
    server = Server(command_under_test(), tmp_path / "source")
    servers.append(server)
    server.start()
    Client(server.endpoint).put(b"a", b"1")
    return server


def run(*words: object, environment: Mapping[str, str] | None = None) -> tuple[int, str]:
    """Run a pyetcd command, and return its exit status and its output, including standard error."""
    command = [*command_under_test(), *map(str, words)]
    done = subprocess.run(
        command, capture_output=True, text=True, timeout=PATIENCE, env={**os.environ, **(environment or {})}
    )
    return done.returncode, done.stdout + done.stderr


def start_words(source: Server, data_dir: Path, *more: object) -> Sequence[object]:
    return ("migrate", "start", f"--from={source.endpoint}", f"--data-dir={data_dir}", *more)


def test_commands_refuse_a_data_directory_that_a_running_migration_has_locked(
    source: Server, tmp_path: Path, servers: list[Server]
) -> None:
    """The control socket keeps responding, and a kill leaves nothing that needs manual cleanup."""
    mirror = Mirror([source.endpoint], tmp_path / "mirror")
    servers.append(mirror)
    mirror.start()
    others = (
        start_words(source, mirror.data_dir),
        (f"--data-dir={mirror.data_dir}",),
        ("migrate", "export", f"--from={source.endpoint}", "--to=127.0.0.1:1", f"--data-dir={mirror.data_dir}"),
        ("migrate", "plan", f"--from={source.endpoint}", f"--data-dir={mirror.data_dir}"),
        ("check", mirror.data_dir),
    )
    for words in others:
        status, told = run(*words)
        assert status and f"{mirror.data_dir} is in use by process {mirror.pid}" in told, told
    assert mirror.status()["state"] == "following"
    assert run_subcommand("verify", mirror.data_dir)["passed"]
    mirror.kill()
    mirror.start()
    Client(source.endpoint).put(b"a", b"2")
    assert until(lambda: mirror.has(3))


def test_export_rejects_a_state_directory_that_another_export_or_a_server_uses(
    source: Server, tmp_path: Path, servers: list[Server]
) -> None:
    target = Server(command_under_test(), tmp_path / "target")
    servers.append(target)
    target.start()
    state = tmp_path / "state"
    words = ("migrate", "export", f"--from={source.endpoint}", f"--to={target.endpoint}")
    first = subprocess.Popen([*command_under_test(), *words, f"--data-dir={state}"])
    try:
        assert until(lambda: revision(state) >= 2)
        status, told = run(*words, f"--data-dir={state}")
        assert status == 1 and f"{state} is in use by process {first.pid}" in told
        assert revision(state) >= 2
    finally:
        first.kill()
        first.wait()
    status, told = run(*start_words(source, state))
    assert status == 1 and "contains the state of 'pyetcd migrate export'" in told
    status, told = run(*words, f"--data-dir={source.data_dir}")
    assert status == 1 and f"in use by process {source.pid}" in told
    source.stop()
    status, told = run(*words, f"--data-dir={source.data_dir}")
    assert status == 1 and "contains the data of a member that is not a mirror" in told
    source.start()  # fails if the export left a fence marker in the directory


def revision(state: Path) -> int:
    try:
        return int(send_command(state, "status")["revision"])
    except NotRunning:
        return 0


def test_migration_rejects_a_data_directory_that_was_imported_from_etcd(source: Server, tmp_path: Path) -> None:
    """The directory contains only DATA/pyetcd, as it does after the original files of etcd are removed."""
    source.stop()
    data_dir = tmp_path / "imported"
    data_dir.mkdir()
    shutil.copytree(source.data_dir / "member", data_dir / "pyetcd")
    before = fingerprint(data_dir)
    status, told = run(*start_words(source, data_dir))
    assert (
        status == 1
        and f"{data_dir} contains the data of a member that is not a mirror: choose an empty directory" in told
    )
    assert fingerprint(data_dir) == before


def test_migration_copies_all_data_again_if_its_member_directory_was_emptied(
    source: Server, tmp_path: Path, servers: list[Server]
) -> None:
    mirror = Mirror([source.endpoint], tmp_path / "mirror")
    servers.append(mirror)
    mirror.start()
    mirror.kill()
    shutil.rmtree(mirror.data_dir / "member")
    (mirror.data_dir / "member").mkdir()
    mirror.start()
    assert Client(mirror.endpoint).get_all().kvs == Client(source.endpoint).get_all().kvs
    mirror.kill()
    shutil.rmtree(mirror.data_dir / "member")
    with pytest.raises(NotReady, match="contains a mirror of another cluster"):
        Server(command_under_test(), mirror.folder).start()


def test_restarted_migration_does_not_repeat_an_initial_copy_that_has_finished(tmp_path: Path) -> None:
    """The source is not contacted, and a member that has accepted writes is never replaced."""
    for state, follows in (
        (State.COPYING, State.FOLLOWING),
        (State.REVERSING, State.REVERSING),
    ):
        journal = StateFile(tmp_path / state.value)
        create_wal(str(journal.state_dir / "next/member/wal"), b"new")
        create_wal(str(journal.data_dir / "member/wal"), b"old")
        journal.save(state=state.value, next_ready=True)
        options = MigrationOptions(endpoints=("127.0.0.1:1",), data_dir=journal.data_dir, copy_retry_timeout=0.0)
        Migration(options, journal, MirrorBuilder(None), Logger(LogOutput([]))).prepare()  # type: ignore[arg-type]
        assert journal.state is follows
        kept = read_wal(str(journal.data_dir / "member/wal")).metadata
        assert kept == (b"new" if state is State.COPYING else b"old")


# -- the configuration file -----------------------------------------------------------------------------------------


class Configured(Mirror):
    """A mirror that takes all its server settings from a configuration file."""

    def arguments(self) -> list[str]:
        return [*self.command, f"--data-dir={self.data_dir}", *self.flags]

    def write(self, path: Path, **more: object) -> None:
        said = {
            "name": "named",
            "listen-client-urls": f"http://{self.endpoint}",
            "advertise-client-urls": f"http://{self.endpoint}",
            "listen-peer-urls": f"http://127.0.0.1:{self.peer_port}",
            "initial-advertise-peer-urls": ADVERTISED_PEER,
            "initial-cluster": f"named={ADVERTISED_PEER}",
        }
        lines = {**said, **{name.replace("_", "-"): value for name, value in more.items()}}
        path.write_text("".join(f"{name}: {value}\n" for name, value in lines.items()))


def test_config_that_conflicts_with_migration_flags_is_rejected(source: Server, tmp_path: Path) -> None:
    mirror, file, elsewhere = Configured([source.endpoint], tmp_path / "mirror"), tmp_path / "c.yml", tmp_path / "other"
    asked = start_words(source, mirror.data_dir)
    named = {"ETCD_CONFIG_FILE": str(file)}
    mirror.write(file, data_dir=elsewhere)
    for status, told in (run(*asked, f"--config-file={file}"), run(*asked, environment=named)):
        assert status == 1
        assert f"--data-dir is {mirror.data_dir}, but the configuration file {file} specifies {elsewhere}" in told
    plan = run("migrate", "plan", f"--from={source.endpoint}", f"--data-dir={mirror.data_dir}", environment=named)
    assert plan[0] == 1 and str(elsewhere) in plan[1]
    mirror.write(file)
    status, told = run(*asked, environment=named)
    assert status == 1 and "specifies named.etcd" in told
    mirror.write(file, data_dir=mirror.data_dir, wal_dir=elsewhere)
    status, told = run(*asked, environment=named)
    assert status == 1 and f"does not support --wal-dir ({elsewhere})" in told
    status, told = run(*asked, environment={"ETCD_DATA_DIR": str(elsewhere)})
    assert status == 1 and f"ETCD_DATA_DIR specifies {elsewhere}" in told
    status, told = run(*asked, "--initial-cluster=default=http://localhost:2380,b=http://b:2380")
    assert status == 1 and "--initial-cluster lists 2 members" in told
    assert not mirror.data_dir.exists() and not elsewhere.exists()


def test_member_can_use_the_same_config_file_during_and_after_the_migration(
    source: Server, tmp_path: Path, servers: list[Server]
) -> None:
    """Writes made after the cutover exist when the member is started normally with the same file."""
    file = tmp_path / "c.yml"
    mirror = Configured([source.endpoint], tmp_path / "mirror", f"--config-file={file}")
    mirror.write(file, data_dir=mirror.data_dir)
    servers.append(mirror)
    mirror.start()
    assert run_subcommand("verify", mirror.data_dir)["passed"]
    run_subcommand("cutover", mirror.data_dir)
    Client(mirror.endpoint).put(b"late", b"1")
    run_subcommand("stop", mirror.data_dir, "--complete")
    mirror.stop()
    plain = Configured((), mirror.folder, f"--config-file={file}")
    plain.command, plain.client_port = command_under_test(), mirror.client_port
    servers.append(plain)
    Server.start(plain)
    assert {kv.key for kv in Client(plain.endpoint).get_all().kvs} == {b"a", b"late"}
