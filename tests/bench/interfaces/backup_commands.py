"""The commands of ``pyetcd backup``."""

import re

from pyetcd.launch.ports import free_port
from tests.backup.archiver import BackupProcess
from tests.backup.bench.scale import ui_request
from tests.bench.interfaces.command_setup import RunningCommand, files_after, new_path, pyetcd, upstream, write
from tests.bench.interfaces.job import OURS, job
from tests.bench.measure import cpu_seconds
from tests.migrate.workload import Client
from tests.servers import command_under_test


@job("`backup run`", 1000, "writes")
def run(folder, size):
    def record():
        with new_path(folder) as place, upstream(place / "etcd") as etcd:
            backup = BackupProcess(etcd.url, place / "archive")
            backup.command = command_under_test()
            with backup:
                before = cpu_seconds(backup.pid)
                backup.wait_for(write(etcd.endpoint, size))
                return cpu_seconds(backup.pid) - before

    yield {OURS: record}


def reading(size, command, *flags):
    archive = files_after(size) / "archive"
    return {OURS: lambda: pyetcd("backup", command, archive, *flags)}


@job("`backup list`", 10_000, "writes")
def list_ranges(folder, size):
    yield reading(size, "list")


@job("`backup history --prefix`", 10_000, "writes")
def history(folder, size):
    yield reading(size, "history", "--prefix", "/app/pods/")


@job("`backup check`", 10_000, "writes")
def check(folder, size):
    yield reading(size, "check")


@job("`backup restore`", 10_000, "writes")
def restore(folder, size):
    archive = files_after(size) / "archive"

    def run():
        with new_path(folder) as target:
            return pyetcd("backup", "restore", archive, "--at=latest", f"--output={target}")

    yield {OURS: run}


@job("`backup recover` of 6% of the keys", 10_000, "writes")
def recover(folder, size):
    selection = files_after(size) / "archive", "--at=latest", "--prefix=/app/pods/team-1"

    def run():
        with new_path(folder) as place, upstream(place) as etcd:
            seconds = pyetcd("backup", "recover", *selection, f"--to={etcd.url}")
            assert Client(etcd.endpoint).revision() > 1
            return seconds

    yield {OURS: run}


@job("`backup serve`, until it serves", 10_000, "writes")
def serve(folder, size):
    arguments = files_after(size) / "archive", "--at=latest", f"--listen-client-urls=http://127.0.0.1:{free_port()}"

    def run():
        with RunningCommand(folder, "serves revision", "backup", "serve", *arguments) as command:
            return cpu_seconds(command.pid)

    yield {OURS: run}


@job("`backup ui`, until it lists keys", 10_000, "writes")
def ui(folder, size):
    archive = files_after(size) / "archive"

    def run():
        with RunningCommand(folder, "http://", "backup", "ui", archive) as command:
            url = re.search(r"http://\S+", command.log_text(command.log_start))[0]
            assert ui_request(url, f"/keys?at={ui_request(url, '/timeline')['end']}")["entries"]
            return cpu_seconds(command.pid)

    yield {OURS: run}
