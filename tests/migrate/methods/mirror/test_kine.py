"""The procedures of docs/guides/migration/kine.md, with kine on SQLite and PostgreSQL, and a real API server."""

from __future__ import annotations

import shlex
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext
from pathlib import Path

import grpc
import pytest
from pyetcd.compat.kubernetes.api_client import Api

from pyetcd.launch.kube_apiserver import KubeAPIServer
from pyetcd.launch.program import Program
from pyetcd.pb import rpc_pb2 as rpc
from tests.backup.programs import from_conda
from tests.doc_pages import blocks
from tests.migrate.migration_process import Mirror, run_subcommand
from tests.migrate.postgresql import postgresql
from tests.migrate.workload import KV, Client, until
from tests.servers import Server, command_under_test, free_ports
from tests.upstream_tools import require_tool
from tests.variants import further

pytestmark = pytest.mark.all
CONFIG_MAPS, EVENTS = (f"/api/v1/namespaces/default/{each}" for each in ("configmaps", "events"))


class Kine(Program):
    """A kine process. The default database is SQLite."""

    def __init__(self, folder: Path, database: str = "") -> None:
        super().__init__([str(require_tool("kine"))], folder, ())
        self.endpoint = f"127.0.0.1:{next(free_ports)}"
        self.database = database or f"sqlite://{self.folder}/state.db"

    def arguments(self) -> list[str]:
        addresses = [f"--listen-address={self.endpoint}", "--metrics-bind-address=0"]
        return [*self.command, *addresses, f"--endpoint={self.database}"]

    def is_ready(self) -> bool:
        try:
            return Client(self.endpoint).revision() > 0
        except grpc.RpcError:
            return False


def create(endpoint: str, key: bytes, lease: int = 0) -> int:
    """Create a key with the transaction that Kubernetes uses, and return the revision."""
    absent = rpc.Compare(target=rpc.Compare.MOD, key=key, mod_revision=0)
    put = rpc.RequestOp(request_put=rpc.PutRequest(key=key, value=b"value", lease=lease))
    request = rpc.TxnRequest(compare=[absent], success=[put])
    return int(Client(endpoint).call(KV + "Txn", request, rpc.TxnResponse).header.revision)


@pytest.fixture(params=["sqlite", "postgresql"])
def kine(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Kine]:
    database = postgresql() if request.param == "postgresql" else nullcontext("")
    with database as url, Kine(tmp_path / "kine", url) as found:
        yield found


def versions(api: Api) -> dict[str, tuple[str, str]]:
    """Return the UID and the resource version of objects of several kinds."""
    paths = (CONFIG_MAPS, EVENTS, "/api/v1/namespaces", "/apis/rbac.authorization.k8s.io/v1/clusterroles")
    found = ((path, each["metadata"]) for path in paths for each in api.get(path)["items"])
    return {f"{path}/{each['name']}": (each["uid"], each["resourceVersion"]) for path, each in found}


@pytest.mark.parametrize("kine", ["sqlite", further("postgresql")], indirect=True)
def test_api_server_keeps_its_resource_versions_after_a_cutover_from_kine(kine: Kine, tmp_path: Path) -> None:
    command, flags = (
        [str(from_conda("kube-apiserver"))],
        ["--etcd-compaction-interval=5s", "--shutdown-delay-duration=2s"],
    )
    mirror = Mirror([kine.endpoint], tmp_path / "mirror")
    with KubeAPIServer(f"http://{kine.endpoint}", command, tmp_path / "kubernetes", flags) as server:
        api = Api(server)
        try:
            for name in ("kept", "deleted"):
                api.create(CONFIG_MAPS, {"metadata": {"name": name}})
            api.create(EVENTS, {"metadata": {"name": "event"}, "involvedObject": {"namespace": "default"}})
            arguments = mirror.arguments()
            assert run_subcommand("plan", mirror.data_dir, *arguments[arguments.index("start") + 1 :])["possible"]
            mirror.start()
            assert api.call("DELETE", f"{CONFIG_MAPS}/deleted")[0] == 200
            later = api.create(CONFIG_MAPS, {"metadata": {"name": "later"}})
            assert until(lambda: mirror.has(int(later["metadata"]["resourceVersion"])))
            assert run_subcommand("verify", mirror.data_dir)["passed"]
            assert "Stop the Kubernetes API server" in run_subcommand("cutover", mirror.data_dir, check=False)["stderr"]
            before = versions(api)
            api.disconnect()
            (command,) = blocks("guides/migration/kine.md", "sh", "Differences from a move")
            options = shlex.split(command.replace("\\\n", "").replace("$PID", str(server.process.pid)))[3:]
            with ThreadPoolExecutor() as pool:
                pool.submit(server.process.wait, 120)  # The command would wait for a zombie.
                revision = run_subcommand("cutover", mirror.data_dir, *options)["revision"]
            kine.kill()
            server.etcd_url = f"http://{mirror.endpoint}"
            server.start()
            assert versions(api) == before
            status, updated = api.call("PUT", f"{CONFIG_MAPS}/later", {**later, "data": {"a": "b"}})
            assert status == 200 and int(updated["metadata"]["resourceVersion"]) > revision
        finally:
            api.disconnect()
            mirror.kill()


@pytest.mark.parametrize("method", ["auto", "range"])
def test_one_time_copy_keeps_revisions_and_ttls_and_leaves_kine_unchanged(
    kine: Kine, tmp_path: Path, method: str
) -> None:
    revisions = {
        key: create(kine.endpoint, key, ttl) for key, ttl in ((b"/event", 3660), (b"/object", 0), (b"other", 0))
    }
    copy = Server(command_under_test(), tmp_path / "copy")
    flags = [f"--from={kine.endpoint}", f"--data-dir={copy.data_dir}", "--once", f"--copy={method}"]
    subprocess.run([*command_under_test(), "migrate", *flags], check=True, timeout=120)
    assert Client(kine.endpoint).revision() == revisions[b"other"]
    try:
        copy.start()
        client = Client(copy.endpoint)
        assert {kv.key: kv.mod_revision for kv in client.get_all().kvs} == {b"/registry/health": 2, **revisions}
        lease = client.time_to_live(3660)
        assert (lease.grantedTTL, lease.keys) == (3660, [b"/event"])
        assert client.put(b"new", b"1") == revisions[b"other"] + 1
    finally:
        copy.kill()


def test_cutover_from_kine_succeeds_after_the_migration_process_was_killed_and_restarted(
    kine: Kine, tmp_path: Path
) -> None:
    """The cutover runs the user's --fence-command to block writes to Kine."""
    mirror, marker = Mirror([kine.endpoint], tmp_path / "mirror"), tmp_path / "stopped"
    try:
        mirror.start()
        mirror.kill()
        revision = create(kine.endpoint, b"/event", 3660)
        mirror.start()
        assert until(lambda: mirror.has(revision))
        assert run_subcommand("verify", mirror.data_dir)["passed"]
        report = run_subcommand("cutover", mirror.data_dir, "--fence=command", f"--fence-command=touch {marker}")
        assert marker.exists() and report["revision"] == revision
        client = Client(mirror.endpoint)
        assert client.time_to_live(3660).TTL > 3000 and client.put(b"new", b"1") == revision + 1
    finally:
        mirror.kill()


@pytest.mark.parametrize("kine", ["sqlite", further("postgresql")], indirect=True)
def test_cutover_fails_and_names_the_keys_if_clients_write_to_kine_after_the_fence_command(kine, tmp_path):
    """The route command runs after the commit, and holds the cutover until the late writes are acknowledged."""
    routed, written = tmp_path / "routed", tmp_path / "written"
    route = f"--route-command=touch {routed}; until [ -e {written} ]; do sleep 0.05; done"
    with Mirror([kine.endpoint], tmp_path / "mirror") as mirror, ThreadPoolExecutor() as pool:
        create(kine.endpoint, b"/expires", lease=8)
        revision = create(kine.endpoint, b"/deleted")
        assert until(lambda: mirror.has(revision)) and run_subcommand("verify", mirror.data_dir)["passed"]
        options = "--fence=command", "--fence-command=true", route
        cutover = pool.submit(run_subcommand, "cutover", mirror.data_dir, *options, check=False)
        assert until(routed.exists) and Client(mirror.endpoint).put(b"/open", b"1")
        create(kine.endpoint, b"/created")
        unchanged = rpc.Compare(target=rpc.Compare.MOD, key=b"/deleted", mod_revision=revision)
        request = rpc.TxnRequest(compare=[unchanged])
        request.success.add().request_delete_range.key = request.failure.add().request_range.key = b"/deleted"
        assert Client(kine.endpoint).call(KV + "Txn", request, rpc.TxnResponse).succeeded
        assert mirror.status()["cutover"]["late_writes_unchecked"]
        written.touch()
        assert cutover.result()["exit_status"] == 1 and "2 keys: /created, /deleted." in cutover.result()["stderr"]
        assert mirror.status()["cutover"]["late_keys"] == ["/created", "/deleted"]
        assert "late_writes_unchecked" not in mirror.status()["cutover"]


def test_migration_target_accepts_writes_before_and_after_the_cutover_from_kine(kine: Kine, tmp_path: Path) -> None:
    mirror = Mirror([kine.endpoint], tmp_path / "mirror", "--forward-writes")
    try:
        mirror.start()
        revision = create(mirror.endpoint, b"/before")
        assert Client(kine.endpoint).revision() == revision and run_subcommand("verify", mirror.data_dir)["passed"]
        run_subcommand("cutover", mirror.data_dir, "--fence=none")
        assert create(mirror.endpoint, b"/after") == revision + 1 and Client(kine.endpoint).revision() == revision
    finally:
        mirror.kill()


@pytest.mark.parametrize("kine", ["postgresql"], indirect=True)
def test_cutover_succeeds_while_kine_deletes_expired_keys(kine: Kine, tmp_path: Path) -> None:
    """As with k3s, the kine that received the writes stops, and the mirror follows a second kine."""
    with Mirror([kine.endpoint], tmp_path / "mirror") as mirror:
        with Kine(tmp_path / "built-in", kine.database) as built_in:
            for n in range(300):
                create(built_in.endpoint, b"/registry/events/%d" % n, 1 + n % 30)
            last_write = create(built_in.endpoint, b"/registry/last")
            assert until(lambda: mirror.has(last_write))
            assert run_subcommand("verify", mirror.data_dir)["passed"]
        assert run_subcommand("cutover", mirror.data_dir)["revision"] >= last_write
        assert b"/registry/last" in {kv.key for kv in Client(mirror.endpoint).get_all().kvs}


def test_compare_finds_the_keys_that_differ_between_kine_and_etcd(kine, source):
    def compare(*options):
        command = [*command_under_test(), "migrate", "compare", f"--from={kine.endpoint}", f"--to={source.endpoint}"]
        done = subprocess.run([*command, *options], capture_output=True, text=True, timeout=120)
        return done.returncode, done.stdout + done.stderr

    for endpoint, lease in ((kine.endpoint, 3600), (source.endpoint, Client(source.endpoint).grant(3600))):
        for name in (b"a", b"B", b"a/b", b"a-b", b"a_b", b"ab", *(b"%d" % n for n in range(30))):
            create(endpoint, b"/registry/app/" + name, lease * (name == b"a"))
    for prefix, count in (("/registry/app/", 36), ("/registry/app/a", 5)):
        status, output = compare(f"--prefix={prefix}")
        assert status == 0 and f"Keys: {count} compared" in output, output
    status, output = compare()
    assert status == 1 and "1 missing from the target\n  missing from the target: /registry/health" in output, output


def test_backup_from_kine_fails_without_creating_an_archive(tmp_path):
    with Kine(tmp_path / "kine") as kine:
        command = [*command_under_test(), "backup", "run", f"--from={kine.endpoint}", str(tmp_path / "archive")]
        done = subprocess.run(command, capture_output=True, text=True, timeout=120)
    assert done.returncode == 1 and "SQL database" in done.stderr and not (tmp_path / "archive").exists()
