"""The commands that read and write snapshots and data directories, and those that only print."""

import shutil

from pyetcd.launch.etcd_process import EtcdProcess
from pyetcd.launch.polling import poll
from tests.bench.interfaces.command_setup import (
    RunningCommand,
    etcd_after,
    files_after,
    new_path,
    pyetcd,
    upstream,
    write,
)
from tests.bench.interfaces.job import OURS, command_cpu, job
from tests.bench.measure import Meter, cpu_seconds
from tests.migrate.workload import Client
from tests.servers import command_under_test
from tests.upstream_tools import require_tool


def restored(folder, size):
    pyetcd("snapshot", "restore", files_after(size) / "snapshot.db", f"--data-dir={folder / 'data'}")
    return folder / "data"


@job("`snapshot status`", 10_000, "writes")
def snapshot_status(folder, size):
    arguments = "snapshot", "status", files_after(size) / "snapshot.db"
    yield {OURS: lambda: pyetcd(*arguments), "etcdutl": lambda: command_cpu(require_tool("etcdutl"), *arguments)}


@job("`snapshot restore`", 10_000, "writes")
def snapshot_restore(folder, size):
    snapshot = files_after(size) / "snapshot.db"

    def restore(*program):
        with new_path(folder) as target:
            return command_cpu(*program, "snapshot", "restore", snapshot, f"--data-dir={target}")

    yield {OURS: lambda: restore(*command_under_test()), "etcdutl": lambda: restore(require_tool("etcdutl"))}


@job("`snapshot save`", 10_000, "writes")
def snapshot_save(folder, size):
    data = restored(folder, size)

    def save():
        with new_path(folder) as target:
            return pyetcd("snapshot", "save", f"--data-dir={data}", target)

    yield {OURS: save}


@job("`check`", 10_000, "writes")
def check(folder, size):
    data = restored(folder, size)
    yield {OURS: lambda: pyetcd("check", data)}


@job("`du` of a snapshot", 10_000, "writes")
def du_of_snapshot(folder, size):
    snapshot = files_after(size) / "snapshot.db"
    yield {OURS: lambda: pyetcd("du", snapshot)}


@job("`du` of a cluster", 10_000, "writes")
def du_of_cluster(folder, size):
    with etcd_after(size, folder) as etcd:
        yield {OURS: lambda: pyetcd("du", etcd.url)}


@job("Import, and `migrate undo-import`", 10_000, "writes")
def import_and_undo(folder, size):
    original = files_after(size) / "etcd/data"

    def run():
        with new_path(folder) as copy:
            shutil.copytree(original, copy / "data")
            with EtcdProcess(command_under_test(), copy) as server:
                seconds = cpu_seconds(server.pid)
                assert Client(server.endpoint).put(b"after", b"the import") > size / 10
                server.stop()
            return seconds + pyetcd("migrate", "undo-import", f"--data-dir={server.data_dir}")

    yield {OURS: run}


@job("`top`", 1000, "writes")
def top(folder, size):
    with (
        upstream(folder / "etcd") as etcd,
        RunningCommand(folder / "top", "PREFIX", "top", etcd.url, "--interval=0.2") as command,
    ):

        def run():
            meter, start = Meter(command.pid), command.log.stat().st_size
            write(etcd.endpoint, size)
            assert poll(lambda: "/app/" in command.log_text(start), 10, 0.05)
            return meter.stop()

        yield {OURS: run}


@job("`version`, `help`, `tools path`", 1, "run of each")
def printing(folder, size):
    yield {OURS: lambda: sum(pyetcd(*each.split()) for each in ("version", "help", "tools path") * size)}


@job("`completion`", 1, "run")
def completion(folder, size):
    yield {OURS: lambda: sum(pyetcd("completion", "bash") for _ in range(size))}
