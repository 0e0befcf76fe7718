"""The commands of ``pyetcd migrate``."""

from pyetcd.launch.etcd_process import Advertised
from pyetcd.launch.polling import poll
from pyetcd.pb import rpc_pb2 as rpc
from tests.bench.interfaces.command_setup import RunningCommand, etcd_after, new_path, pyetcd, upstream, write
from tests.bench.interfaces.job import OURS, job
from tests.bench.measure import cpu_seconds
from tests.migrate.methods.move.move_process import Move
from tests.migrate.migration_process import RELAXED_LIMITS, Mirror
from tests.migrate.workload import KV, Client
from tests.upstream_tools import require_tool


def key_count(server, start=b"/app/", end=b"/app0"):
    request = rpc.RangeRequest(key=start, range_end=end, count_only=True, serializable=True)
    return Client(server.endpoint).call(KV + "Range", request, rpc.RangeResponse).count


def mirror_of(source, folder):
    mirror = Mirror([source.url], folder)
    mirror.advertised = Advertised(mirror.url, f"http://127.0.0.1:{mirror.peer_port}")
    return mirror


def replicate(source, target, pid, writes):
    """Write to the source, and return the CPU time that a process needs until the target has all writes."""
    before = cpu_seconds(pid)
    marker = b"end/%d" % write(source.endpoint, writes)
    Client(source.endpoint).put(marker, b"")
    assert poll(lambda: key_count(target, marker, b""), 120, 0.1)
    return cpu_seconds(pid) - before


@job("`migrate plan`", 10_000, "writes")
def plan(folder, size):
    with etcd_after(size, folder / "source") as source, upstream(folder / "target") as target:
        yield {OURS: lambda: pyetcd("migrate", "plan", f"--from={source.url}", f"--to={target.url}", cwd=folder)}


@job("`migrate start`, copy to a mirror", 10_000, "writes")
def copy_to_mirror(folder, size):
    with etcd_after(size, folder / "source") as source:

        def run():
            with new_path(folder) as place, mirror_of(source, place) as mirror:
                seconds = cpu_seconds(mirror.pid)
                assert key_count(mirror) == key_count(source)
                return seconds

        yield {OURS: run}


@job("`migrate start --to`, copy", 500, "writes")
def copy_to_cluster(folder, size):
    with upstream(folder / "source") as source:
        write(source.endpoint, size)
        keys = key_count(source)

        def run(start):
            with new_path(folder) as place, upstream(place / "target") as target, start(target, place) as command:
                assert poll(lambda: key_count(target) == keys, 120, 0.1), command.log_text()
                return cpu_seconds(command.pid)

        def make_mirror(target, place):
            arguments = f"--endpoints={source.endpoint}", "make-mirror", target.endpoint
            return RunningCommand(place, "", *arguments, command=[str(require_tool("etcdctl"))])

        yield {
            OURS: lambda: run(lambda target, place: Move(source, target, place)),
            "etcdctl make-mirror": lambda: run(make_mirror),
        }


@job("`migrate start`, new writes to a mirror", 500, "writes")
def follow(folder, size):
    with upstream(folder / "source") as source, mirror_of(source, folder / "mirror") as mirror:
        yield {OURS: lambda: replicate(source, mirror, mirror.pid, size)}


@job("`migrate export`, new writes", 500, "writes")
def export(folder, size):
    with upstream(folder / "source") as source, upstream(folder / "target") as target:
        ends = f"--from={source.url}", f"--to={target.url}", f"--data-dir={folder / 'state'}"
        with RunningCommand(folder, "", "migrate", "export", *ends) as command:
            replicate(source, target, command.pid, 1)
            yield {OURS: lambda: replicate(source, target, command.pid, size)}


@job("`migrate compare`", 10_000, "writes")
def compare(folder, size):
    with etcd_after(size, folder / "source") as source, etcd_after(size, folder / "target") as target:
        yield {OURS: lambda: pyetcd("migrate", "compare", f"--from={source.url}", f"--to={target.url}")}


@job("`migrate status` to `stop`, five steps", 10_000, "writes")
def control(folder, size):
    """Run status, verify, cutover, rollback and stop. The time includes the mirror's process until ``stop``."""

    def run():
        with (
            new_path(folder) as place,
            etcd_after(size, place / "source") as source,
            mirror_of(source, place / "mirror") as mirror,
        ):

            def send(name):
                return pyetcd("migrate", name, f"--data-dir={mirror.data_dir}", *RELAXED_LIMITS.get(name, ()))

            before = cpu_seconds(mirror.pid)
            seconds = sum(map(send, ("status", "verify", "cutover", "rollback")))
            return seconds + cpu_seconds(mirror.pid) - before + send("stop")

    yield {OURS: run}
