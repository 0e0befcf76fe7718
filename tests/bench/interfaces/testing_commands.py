"""The commands of ``pyetcd compat`` and ``pyetcd conformance``."""

import shlex
from functools import cache

from tests.bench.interfaces.command_setup import new_path, pyetcd, shared_folder, upstream, write
from tests.bench.interfaces.job import OURS, job
from tests.bench.measure import Meter
from tests.compat.record.recording_proxy import RecordingProxy
from tests.servers import UPSTREAM_ETCD, command_under_test
from tests.upstream_tools import ROOT

ETCD = shlex.join([*UPSTREAM_ETCD, "--unsafe-no-fsync"])


def record(folder, size):
    """Record writes in ``folder/recording``, and return the CPU time of the proxy."""
    with upstream(folder / "etcd") as etcd, RecordingProxy(folder, [etcd.url], command=command_under_test()) as proxy:
        meter = Meter(proxy.pid)
        proxy.wait_until_recorded(write(proxy.endpoint, size))
        seconds = meter.stop()
        assert proxy.stop() == 0 and "not recorded" not in proxy.log_text()
    return seconds


@cache
def recording_of(size):
    record(folder := shared_folder(), size)
    return folder / "recording"


@job("`compat record`", 500, "requests")
def compat_record(folder, size):
    def run():
        with new_path(folder) as place:
            return record(place, size)

    yield {OURS: run}


@job("`compat report`", 500, "requests")
def compat_report(folder, size):
    recording = recording_of(size)
    yield {OURS: lambda: pyetcd("compat", "report", recording)}


@job("`compat replay`, with its etcd", 500, "requests")
def compat_replay(folder, size):
    recording = recording_of(size)
    yield {OURS: lambda: pyetcd("compat", "replay", recording, f"--server={ETCD}")}


@job("`compat list`", 1, "run")
def compat_list(folder, size):
    yield {OURS: lambda: sum(pyetcd("compat", "list") for _ in range(size))}


@job("`conformance run`", 2, "cases")
def conformance_run(folder, size):
    cases = [f"--only=kv/{path.stem}" for path in sorted((ROOT / "conformance/cases/kv").glob("*.txt"))[:size]]
    with upstream(folder) as etcd:
        flags = f"--endpoint={etcd.url}", "--dedicated-cluster"
        yield {OURS: lambda: pyetcd("conformance", "run", *flags, *cases, cwd=folder)}


@job("`conformance duel`, with both etcds", 100, "steps")
def duel(folder, size):
    servers = f"--reference={ETCD}", f"--endpoint={ETCD}"
    yield {
        OURS: lambda: pyetcd("conformance", "duel", *servers, "--seed=1", "--seeds=1", f"--steps={size}", cwd=folder)
    }


@job("`conformance stress` for 1 s", 1, "client")
def stress(folder, size):
    with upstream(folder) as etcd:
        flags = f"--endpoint={etcd.url}", "--seed=1", "--seconds=1", f"--clients={size}"
        yield {OURS: lambda: pyetcd("conformance", "stress", *flags, cwd=folder)}
