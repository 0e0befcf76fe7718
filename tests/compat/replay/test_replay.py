"""Record real traffic, and replay it on correct servers and on servers with planted faults."""

from __future__ import annotations

import json
import os
import shlex
import shutil
import signal
import subprocess
from contextlib import closing
from pathlib import Path
from xml.etree import ElementTree

import psutil
import pytest
from pyetcd.compat.kubernetes.processes import wait_until

from pyetcd.launch.certificates import Authority, CertKeyPair
from pyetcd.launch.etcd_process import PYETCD
from pyetcd.launch.ports import free_port
from tests.backup.programs import source_program
from tests.compat.record.recording_proxy import RecordingProxy
from tests.compat.replay.replaying import RawClient, differing_fields, planted, replay
from tests.compat.replay.scenarios import racing
from tests.servers import LOW_BCRYPT_COST, UPSTREAM_ETCD, Server, etcdctl
from tests.upstream_tools import require_tool

SHOP = {"key": b"/shop/", "range_end": b"/shop0"}
SECRET = b"very-private-value"
HOSTILE = "<script>[bold]agent"


def shop_traffic(client: RawClient, direct: RawClient, old_lease: int, proxy: RecordingProxy) -> None:
    """Send most kinds of request. ``direct`` bypasses the proxy."""
    stream = client.watch()
    stream.create(**SHOP, prev_kv=True)
    client("KV.Put", key=b"/shop/\x1b[31m<b>", value=SECRET)
    client("KV.Range", **SHOP)
    client("KV.Put", key=b"/shop/large", value=SECRET * 200)
    client("KV.Range", key=b"/shop/large")
    client("Lease.LeaseKeepAlive", ID=old_lease)
    lease = client("Lease.LeaseGrant", TTL=600).ID
    client("KV.Txn", success=[{"request_put": {"key": b"/shop/%d" % n, "lease": lease}} for n in range(5)])
    direct("KV.DeleteRange", key=b"/shop/0", range_end=b"/shop/5")  # These are all keys of a lease that lives on.
    client("Lease.LeaseTimeToLive", ID=lease, keys=True)
    direct("KV.DeleteRange", key=b"/old/", range_end=b"/old0")  # A transaction cannot list this many deletions.
    client("Lock.Unlock", key=client("Lock.Lock", name=b"/lock").key)
    client("Election.Campaign", name=b"/election", lease=lease, value=b"me")
    client("Lease.LeaseRevoke", ID=lease)
    assert "not found" in client.error("KV.Put", key=b"/shop/late", lease=lease)
    direct("Lease.LeaseRevoke", ID=old_lease)
    client("Lease.LeaseLeases")
    client("KV.DeleteRange", key=b"/shop/large", prev_kv=True)
    last = client("KV.Put", key=b"/shop/last").header.revision
    stream.receive_through(last)
    proxy.wait_until_recorded(last)
    client("KV.Compact", revision=last - 1)
    assert "compacted" in client.error("KV.Range", key=b"/shop/last", revision=last - 2)
    client("KV.RangeStream", **SHOP)


@pytest.fixture(scope="module")
def shop(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("shop")
    with Server(UPSTREAM_ETCD, folder / "source") as source, closing(RawClient(source.endpoint)) as direct:
        lease = direct("Lease.LeaseGrant", TTL=600).ID
        direct("KV.Put", key=b"/shop/session", lease=lease)
        for batch in range(2):
            direct("KV.Txn", success=[{"request_put": {"key": b"/old/%d/%d" % (batch, n)}} for n in range(100)])
        with RecordingProxy(folder, [source.endpoint]) as proxy, closing(RawClient(proxy.endpoint, HOSTILE)) as client:
            shop_traffic(client, direct, lease, proxy)
            assert proxy.stop() == 0
    return proxy.directory


def run(*arguments: object, **options) -> subprocess.CompletedProcess[str]:
    return subprocess.run([*PYETCD, "compat", *map(str, arguments)], capture_output=True, text=True, **options)


@pytest.mark.parametrize("candidate", [None, pytest.param("etcd", marks=pytest.mark.all)])
def test_replay_on_a_correct_server_compares_every_request_and_finds_no_differences(
    shop: Path, candidate: str | None
) -> None:
    status, report = replay(shop, *([f"--server={require_tool(candidate)}"] if candidate else []))
    assert (status, report["differences"], report["not_compared"], report["notes"]) == (0, [], [], [])
    assert (report["requests"], report["same"], report["watch_events"]) == (20, 20, 15)


@pytest.mark.all
@pytest.mark.parametrize(
    "name", ["etcd-3.4", *(pytest.param(name, marks=pytest.mark.release) for name in ("etcd-3.5", "etcd-3.6"))]
)
def test_replay_on_an_older_etcd_differs_only_because_the_rangestream_rpc_is_unsupported(shop: Path, name: str) -> None:
    status, report = replay(shop, f"--server={source_program(name)}")
    assert (status, report["complete"], differing_fields(report)) == (1, True, {"KV.RangeStream status"})
    assert "the recorded server reported 3.7.1" in report["notes"][0]


@pytest.mark.all
@pytest.mark.parametrize(
    ("fault", "expected"),
    [
        ("wrong-version", "KV.Range kvs.version"),
        ("lost-event", "Watch.Watch events (missing)"),
        ("lost-last-event", "Watch.Watch events (missing)"),
        ("without:KV.DeleteRange", "KV.DeleteRange status"),
        ("without:Lease.LeaseTimeToLive", "Lease.LeaseTimeToLive status"),
        ("without:Watch.Watch", "Watch.Watch status"),
    ],
)
def test_replay_on_a_server_with_an_injected_bug_reports_only_that_bug(shop: Path, fault: str, expected: str) -> None:
    status, report = replay(shop, planted(fault))
    is_complete = "LeaseTimeToLive" not in fault  # The replay needs that RPC to check a lease expiry.
    assert (status, report["complete"], differing_fields(report)) == (1, is_complete, {expected})


@pytest.mark.all
def test_every_report_format_names_an_oversized_request_without_showing_its_value(shop: Path, tmp_path: Path) -> None:
    files = {name: tmp_path / name for name in ("json", "junit", "html")}
    server = f"--server={shlex.join(PYETCD)} --max-request-bytes=1000"
    done = run("replay", shop, server, *(f"--{name}={path}" for name, path in files.items()))
    report = json.loads(files["json"].read_text())
    assert (done.returncode, report["complete"], differing_fields(report)) == (1, True, {"KV.Put status"})
    assert report["undecided"] == 3  # the read, the deletion and the watcher of the rejected value
    (failure,) = ElementTree.parse(files["junit"]).findall("testcase/failure")
    for text in (done.stdout, failure.text, files["html"].read_text()):
        assert "request is too large" in text and "/shop/large" in text and SECRET.decode() not in text
    assert HOSTILE in done.stdout and "<script>" not in files["html"].read_text()


@pytest.mark.all
def test_replay_stops_and_reports_a_difference_if_max_txn_ops_is_too_low_for_a_recorded_txn(
    shop: Path,
) -> None:
    status, report = replay(shop, f"--server={require_tool('etcd')} --max-txn-ops=2")
    assert (status, report["complete"], differing_fields(report)) == (1, False, {"KV.Txn status"})
    assert (report["requests"], report["skipped"]) == (20, 13)


@pytest.mark.all
def test_replay_is_incomplete_if_the_server_under_test_exits(shop: Path) -> None:
    status, report = replay(shop, planted("crash"))
    assert (status, report["differences"], report["requests"]) == (2, [], 20)
    assert "the server under test exited with status 3" in report["problems"][0]


@pytest.mark.all
def test_replay_refuses_to_write_through_a_proxy_to_a_server_that_it_did_not_start(shop: Path, tmp_path: Path) -> None:
    with Server(UPSTREAM_ETCD, tmp_path) as existing, closing(RawClient(existing.endpoint)) as client:
        before = client("Maintenance.Status").raftIndex
        proxy = f"{require_tool('etcd')} grpc-proxy start --endpoints={existing.endpoint}"
        done = run("replay", shop, f"--server={proxy} --listen-addr=127.0.0.1:{{port}} --data-dir={{data}}")
        assert done.returncode == 2 and "is not using the data directory" in done.stderr
        assert client("Maintenance.Status").raftIndex == before


@pytest.mark.all
def test_etcd_environment_variables_are_not_passed_to_the_server_under_test(shop: Path, tmp_path: Path) -> None:
    environment = {**os.environ, "ETCD_WAL_DIR": str(tmp_path / "wal"), "ETCD_DATA_DIR": str(tmp_path / "data")}
    done = run("replay", shop, f"--server={require_tool('etcd')}", env=environment)
    assert (done.returncode, list(tmp_path.iterdir())) == (0, []), done.stderr


@pytest.mark.all
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGKILL])
def test_interrupted_replay_leaves_no_process_and_no_file(shop: Path, tmp_path: Path, number: int) -> None:
    command = [*PYETCD, "compat", "replay", str(shop), "--server=sh -c 'sleep 600 & touch {data}/{port}; wait'"]
    environment = {**os.environ, "TMPDIR": str(tmp_path)}
    with subprocess.Popen(command, env=environment, stderr=subprocess.PIPE, text=True) as process:
        wait_until(lambda: any(tmp_path.glob("*/data/[0-9]*")), "the candidate has started", 120)
        descendants = psutil.Process(process.pid).children(recursive=True)
        process.send_signal(number)
        _, errors = process.communicate()
    assert number == signal.SIGKILL or (process.returncode == 2 and "interrupted" in errors)
    wait_until(lambda: not any(map(is_alive, descendants)), "all processes have exited", 60)
    assert len(descendants) >= 3 and list(tmp_path.iterdir()) == []


def is_alive(process: psutil.Process) -> bool:
    try:
        return process.status() != psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return False


@pytest.mark.all
@pytest.mark.parametrize(
    ("name", "damage", "message"),
    [
        ("calls.bin", lambda data: data[:-5], "The recording is incomplete"),
        ("changes.bin", lambda data: data[:60], "The recording is incomplete"),
        ("calls.bin", lambda data: data[:70] + b"x" * 9 + data[79:], "calls.bin is corrupt"),
        ("snapshot.db", lambda data: data[:5000], "the snapshot is truncated"),
        ("snapshot.db", lambda data: b"x" + data[1:], "expected sha256"),
    ],
)
def test_damaged_recording_gives_a_clear_message_and_status_2(shop, tmp_path, name, damage, message) -> None:
    copy = Path(shutil.copytree(shop, tmp_path / "copy"))
    (copy / name).write_bytes(damage((copy / name).read_bytes()))
    done = run("replay", copy)
    assert done.returncode == 2 and message in done.stdout + done.stderr and "Traceback" not in done.stderr


@pytest.mark.all
def test_replay_of_an_encrypted_recording_with_auth_needs_no_user_passwords(tmp_path: Path) -> None:
    (key := tmp_path / "key").write_text("ab" * 32)
    with Server(UPSTREAM_ETCD, tmp_path / "source", [LOW_BCRYPT_COST]) as source:
        with closing(RawClient(source.endpoint)) as admin:
            admin("Auth.UserAdd", name="root", password="root-password")
            admin("Auth.UserGrantRole", user="root", role="root")
            admin("Auth.AuthEnable")
        flags = ["--user=root:root-password", f"--encryption-key-file={key}"]
        with (
            RecordingProxy(tmp_path, [source.endpoint], flags) as proxy,
            closing(RawClient(proxy.endpoint)) as root,
            closing(RawClient(proxy.endpoint)) as alice,
        ):
            auth_traffic(root, alice)
            assert proxy.stop() == 0
    for server in ([], [f"--server={require_tool('etcd')}"]):
        status, report = replay(proxy.directory, f"--encryption-key-file={key}", *server)
        assert (status, report["differences"], report["not_compared"], report["same"]) == (0, [], [], 17)


def auth_traffic(root: RawClient, alice: RawClient) -> None:
    root.log_in("root", "root-password")
    root("Auth.UserAdd", name="alice", password="first")
    root("Auth.RoleAdd", name="shop")
    root("Auth.UserGrantRole", user="alice", role="shop")
    assert "name is empty" in alice.error("KV.Put", key=b"/shop/a")
    assert "failed" in alice.error("Auth.Authenticate", name="alice", password="wrong")
    alice.log_in("alice", "first")
    assert "denied" in alice.error("KV.Put", key=b"/shop/a")
    root("Auth.RoleGrantPermission", name="shop", perm={"permType": "READWRITE", **SHOP})
    stream = alice.watch()
    assert stream.create(key=b"/other").canceled and not stream.create(**SHOP).canceled
    stream.receive_through(alice("KV.Put", key=b"/shop/a").header.revision)
    root("Auth.UserChangePassword", name="alice", password="second")
    alice.metadata = []
    alice.log_in("alice", "second")
    root("Auth.AuthStatus")
    root("Auth.AuthDisable")
    alice("KV.Put", key=b"/other")


@pytest.mark.all
def test_replay_applies_the_permissions_of_a_user_who_authenticated_with_a_certificate(tmp_path: Path) -> None:
    authority = Authority(tmp_path / "tls")
    server, root, alice = authority.server(), authority.issue("root", "root"), authority.issue("alice", "alice")
    tls = [f"--cert-file={server.cert}", f"--key-file={server.key}", f"--trusted-ca-file={authority.file}"]
    url, directory = f"https://127.0.0.1:{free_port()}", tmp_path / "recording"
    flags = [f"--listen-client-urls={url}", "--client-cert-auth", f"--record-dir={directory}", LOW_BCRYPT_COST]

    def succeeds(pair: CertKeyPair, line: str) -> bool:
        identity = f"--cacert={authority.file}", f"--cert={pair.cert}", f"--key={pair.key}"
        return etcdctl(url, *identity, *line.split()).returncode == 0

    with Server(PYETCD, tmp_path / "source", [*flags, *tls]) as source:
        wait_until((directory / "recording.json").exists, "the recording has started", 120)
        for line in (
            *("user add root --no-password", "user grant-role root root", "user add alice --no-password"),
            *("role add shop", "role grant-permission shop readwrite /shop/ --prefix", "user grant-role alice shop"),
            "auth enable",
        ):
            assert succeeds(root, line), line
        assert succeeds(alice, "put /shop/a 1") and not succeeds(alice, "put /other 1")
        source.stop()
    status, report = replay(directory, f"--server={require_tool('etcd')}")
    assert (status, report["differences"], report["not_compared"]) == (0, [], [])
    assert [(each["rpc"], each["same"]) for each in report["rpcs"] if each["client"]["user"] == "alice"] == [
        ("KV.Put", 2)
    ]


@pytest.mark.all
def test_replay_reports_an_error_if_the_recording_is_empty(tmp_path: Path) -> None:
    with Server(UPSTREAM_ETCD, tmp_path / "source") as source, RecordingProxy(tmp_path, [source.endpoint]) as proxy:
        assert proxy.stop() == 0
    status, report = replay(proxy.directory)
    assert status == 2 and "The recording is empty" in report["problems"][0]


@pytest.mark.all
def test_replay_finds_no_differences_for_concurrent_clients_during_a_leader_change(
    tmp_path: Path,
) -> None:
    recording = racing.record(tmp_path, actions=240, prev_kv=False)
    for server in ([], [f"--server={require_tool('etcd')}"]):
        status, report = replay(recording, *server)
        assert (status, report["differences"]) == (0, []), f"{server}: {report['differences']} {report['problems']}"
        assert report["same"] > report["requests"] / 2 and report["rebuilt_revisions"] > 0
