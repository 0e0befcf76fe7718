"""Shared by the jobs that time commands: the runners, seeded writes, and the files that the writes leave in etcd."""

import atexit
import shutil
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from functools import cache
from pathlib import Path
from random import Random

from pyetcd.launch.etcd_process import EtcdProcess
from pyetcd.launch.program import Program
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.client import ClusterClient
from tests.backup.archiver import BackupProcess
from tests.bench.interfaces.job import command_cpu
from tests.migrate.workload import KV, Client
from tests.servers import UPSTREAM_ETCD, command_under_test, etcdctl
from tests.upstream_tools import require_tool

KINDS = "pods", "events", "configmaps", "leases", "secrets"
VALUE_SIZES = 20, 60, 150, 300, 300, 700, 2500
LEASES = 20


class RunningCommand(Program):
    """A command that is ready when it has printed ``ready``."""

    def __init__(self, folder: Path, ready: str, *arguments: str | Path, command: Sequence[str] = ()) -> None:
        super().__init__(command or command_under_test(), folder, [*map(str, arguments)])
        self.ready = ready

    def arguments(self) -> list[str]:
        return [*self.command, *self.flags]

    def is_ready(self) -> bool:
        return self.ready in self.log_text(self.log_start)


def pyetcd(*arguments: str | Path, **options) -> float:
    return command_cpu(*command_under_test(), *arguments, **options)


def key_name(number: int) -> bytes:
    return f"/app/{KINDS[number % len(KINDS)]}/team-{number % 37}/item-{number * 7919 % 1_000_003}".encode()


def write(endpoint: str, count: int, *, seed: int = 1, batches: tuple[int, ...] = (1,)) -> int:
    """Write to ``count`` random keys, and return the revision. Each transaction has one of the sizes in ``batches``.

    About a third of the writes change an existing key. One in twenty is a deletion, and one in ten has a lease.
    """
    random, requests, left = Random(seed), [], count
    with closing(ClusterClient([endpoint])) as client:
        grants = [rpc.LeaseGrantRequest(TTL=3600)] * LEASES
        granted = client.call_pipelined("/etcdserverpb.Lease/LeaseGrant", grants, rpc.LeaseGrantResponse.FromString, 60)
        leases = [each.ID for each in granted]
        while left:
            requests.append(request := rpc.TxnRequest())
            for number in random.sample(range(count), min(left, random.choice(batches))):
                left, chance, size = left - 1, random.random(), random.choice(VALUE_SIZES)
                if chance < 0.05:
                    request.success.add().request_delete_range.key = key_name(number)
                    continue
                put = request.success.add().request_put
                put.key, put.lease = key_name(number), random.choice(leases) if chance > 0.9 else 0
                put.value = random.randbytes(size // 8).hex().encode().ljust(size, b" ")
        for start in range(0, len(requests), 200):
            responses = client.call_pipelined(KV + "Txn", requests[start : start + 200], bytes, 60)
            assert all(isinstance(each, bytes) for each in responses)
    return Client(endpoint).revision()


def upstream(folder: Path) -> EtcdProcess:
    return EtcdProcess(UPSTREAM_ETCD, folder, ["--unsafe-no-fsync"])


def shared_folder() -> Path:
    """Return a new directory for an input of several jobs."""
    folder = Path(tempfile.mkdtemp(prefix="command-input-"))
    atexit.register(shutil.rmtree, folder)
    return folder


@cache
def files_after(writes: int) -> Path:
    """Return a directory with ``etcd/data``, ``snapshot.db`` and an ``archive`` that began after half of the writes."""
    folder = shared_folder()
    with upstream(folder / "etcd") as etcd:
        write(etcd.endpoint, writes // 2, batches=(1, 1, 3, 30))
        with BackupProcess(etcd.url, folder / "archive") as backup:
            backup.wait_for(write(etcd.endpoint, writes // 2, seed=2, batches=(1, 1, 1, 10)))
            assert backup.stop() == 0
        etcdctl(etcd.endpoint, "snapshot", "save", str(folder / "snapshot.db")).check_returncode()
        etcd.stop()
    return folder


def etcd_after(writes: int, folder: Path) -> EtcdProcess:
    """Return an unstarted upstream etcd that has the data of ``files_after``."""
    etcd, snapshot = upstream(folder), files_after(writes) / "snapshot.db"
    identity = [flag for flag in etcd.advertised.flags() if "client" not in flag]
    command_cpu(require_tool("etcdutl"), "snapshot", "restore", snapshot, f"--data-dir={etcd.data_dir}", *identity)
    return etcd


@contextmanager
def new_path(folder: Path) -> Iterator[Path]:
    """Yield a path for the output of one run, and delete the output afterward."""
    with tempfile.TemporaryDirectory(dir=folder) as parent:
        yield Path(parent, "output")
