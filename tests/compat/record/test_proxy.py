"""The proxy records real clients of upstream etcd, and no failure of the recording affects a client."""

from __future__ import annotations

import json
import os
import resource
import socket
import ssl
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, closing, suppress
from http.client import HTTPConnection, HTTPSConnection
from pathlib import Path

import psutil
import pytest

from pyetcd.launch.certificates import Authority, CertKeyPair
from pyetcd.launch.etcd_cluster import form_cluster, start_members
from pyetcd.launch.etcd_process import EtcdProcess
from pyetcd.launch.ports import free_port
from pyetcd.launch.program import NotReady
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.traffic_recording.reader import Recording
from pyetcd.traffic_recording.records import FinalHash, Poll, Revision, StreamMessage, Undecoded
from tests.compat.record.recording_proxy import RecordingProxy
from tests.migrate.workload import Client, until
from tests.upstream_tools import require_tool

pytestmark = pytest.mark.all
MEGABYTE = 1 << 20


@pytest.fixture
def etcd(tmp_path: Path) -> Iterator[EtcdProcess]:
    flags = ["--unsafe-no-fsync", "--bcrypt-cost=4", "--election-timeout=100", "--heartbeat-interval=10"]
    with EtcdProcess(str(require_tool("etcd")), tmp_path / "etcd", flags) as process:
        yield process


def etcdctl(endpoint: str, *words: str) -> subprocess.CompletedProcess[str]:
    command = [require_tool("etcdctl"), f"--endpoints={endpoint}", *words]
    return subprocess.run(command, capture_output=True, text=True, timeout=60)


def post(connection: HTTPConnection, path: str, body: dict, **headers: str) -> dict:
    connection.request("POST", path, json.dumps(body), headers)
    return json.load(connection.getresponse())


def test_recording_includes_proxied_requests_and_changes_that_bypass_the_proxy(
    etcd: EtcdProcess, tmp_path: Path
) -> None:
    direct = Client(etcd.endpoint)
    direct.put(b"before", b"1", direct.grant(500, 7))
    with RecordingProxy(tmp_path, [etcd.url]) as proxy, closing(HTTPConnection(proxy.endpoint)) as http:
        client = Client(proxy.endpoint)
        client.put(b"large", bytes(MEGABYTE))
        client.renew(7)
        post(http, "/v3/kv/put", {"key": "aw==", "value": "dg=="})
        http.request("POST", "/v3/watch", json.dumps({"create_request": {"key": "aw==", "start_revision": 1}}))
        with http.getresponse() as watch:
            assert b"created" in watch.readline() and b"events" in watch.readline()
        with socket.create_connection(("127.0.0.1", http.port)) as garbage:
            garbage.sendall(b"\0garbage that is not a request\r\n\r\n")
            garbage.recv(1)
        direct.revoke(7)
        direct.grant(600, 8)
        proxy.wait_until_recorded(4)
        direct.compact(4)
        assert proxy.stop() == 0
    assert "is complete" in proxy.log_text() and "Traceback" not in proxy.log_text()

    large, gateway = proxy.calls("/Put")
    assert rpc.PutRequest.FromString(large.request).value == bytes(MEGABYTE) and "grpc" in large.origin.user_agent
    assert (gateway.origin.protocol, rpc.PutResponse.FromString(gateway.response).header.revision) == ("json", 4)
    recording = Recording(proxy.directory)
    kinds = [type(each) for each in recording.calls()]
    assert (kinds.count(StreamMessage), kinds.count(Undecoded)) == (5, 1)
    changes = list(recording.changes())
    assert [each.revision for each in changes if isinstance(each, Revision)] == [3, 4, 5]
    polls = [each for each in changes if isinstance(each, Poll)]
    assert polls[0].granted == {7: 500} and polls[-1].compacted == 4
    assert {8: 600} in [each.granted for each in polls] and [7] in [each.ended for each in polls]
    assert changes[-2] == FinalHash(changes[-2].time, 5, 4, direct.hash_kv(5).hash) and changes[-1].complete
    with recording.snapshot() as snapshot:
        restore = [require_tool("etcdutl"), "snapshot", "restore", snapshot, "--data-dir", tmp_path / "restored"]
        subprocess.run(restore, check=True, capture_output=True)


def test_encrypted_recording_of_an_auth_enabled_cluster_contains_user_names_but_no_passwords(
    etcd: EtcdProcess, tmp_path: Path
) -> None:
    for command in ("user add root:SECRET1", "user grant-role root root", "put k PRIVATE", "auth enable"):
        etcdctl(etcd.endpoint, *command.split())
    with pytest.raises(NotReady, match=r"(?s)exited with 2.*pass --user"), RecordingProxy(tmp_path, [etcd.url]):
        pass
    key = bytes(range(32))
    (tmp_path / "key").write_text(key.hex())
    flags = ["--user=root:SECRET1", f"--encryption-key-file={tmp_path / 'key'}"]
    with RecordingProxy(tmp_path, [etcd.url], flags) as proxy:
        assert "SECRET" not in str([psutil.Process(proxy.pid).cmdline(), proxy.decoder.cmdline()])
        assert etcdctl(proxy.endpoint, "--user=root:SECRET1", "user", "add", "bob:SECRET2").returncode == 0
        assert etcdctl(proxy.endpoint, "--user=bob:SECRET2", "get", "k").returncode != 0
        assert proxy.stop() == 0
    (denied,) = proxy.calls("/Range", key)
    assert (denied.origin.user, denied.error) == ("bob", "etcdserver: permission denied")
    assert "SECRET" not in str(proxy.calls(key=key))
    assert not any(b"PRIVATE" in path.read_bytes() for path in proxy.directory.iterdir())


def test_proxy_preserves_the_identity_of_configured_tls_clients(tmp_path: Path) -> None:
    """The proxy rejects all other clients."""
    authority, member = Authority(tmp_path / "certificates"), f"https://127.0.0.1:{free_port()}"
    server, (root, alice, bob) = authority.server(), (authority.issue(each, each) for each in ("root", "alice", "bob"))
    listener = [f"--cert-file={server.cert}", f"--key-file={server.key}", f"--trusted-ca-file={authority.file}"]

    def options(pair: CertKeyPair) -> list[str]:
        return [f"--cacert={authority.file}", f"--cert={pair.cert}", f"--key={pair.key}"]

    with EtcdProcess(str(require_tool("etcd")), tmp_path / "etcd") as etcd:
        etcd.stop()
        etcd.flags = [*listener, "--client-cert-auth", f"--listen-client-urls={etcd.url},{member}"]
        etcd.start()
        with RecordingProxy(
            tmp_path, [member], [*listener, *options(root), f"--client-identity={','.join(alice)}"]
        ) as proxy:
            url, context = f"https://{proxy.endpoint}", ssl.create_default_context(cafile=authority.file)
            context.verify_flags &= ~ssl.VERIFY_X509_STRICT
            context.load_cert_chain(*alice)
            with closing(HTTPSConnection(proxy.endpoint, context=context)) as http:
                assert post(http, "/v3/kv/put", {"key": "aw=="})["header"]["revision"] == "2"
            for command in ("user add root:x", "user grant-role root root", "user add alice:x", "auth enable"):
                etcdctl(etcd.endpoint, *command.split())
            assert etcdctl(url, *options(root), "put", "k", "v").returncode == 0
            assert "permission denied" in etcdctl(url, *options(alice), "put", "k", "v").stderr
            for rejected in (options(bob), options(bob)[:1]):
                assert etcdctl(url, *rejected, "--command-timeout=1s", "put", "k", "v").returncode != 0
            assert until(lambda: "no certificate for the common name 'bob'" in proxy.log_text())
            assert proxy.stop() == 0
    assert [(each.origin.user, each.code) for each in proxy.calls("/Put")] == [("", 0), ("root", 0), ("alice", 7)]


def test_proxy_starts_only_with_a_revocation_list_if_the_member_has_one(tmp_path: Path) -> None:
    authority, member = Authority(tmp_path / "certificates"), f"https://127.0.0.1:{free_port()}"
    server, client = authority.server(), authority.issue("app", "app")
    listener = [f"--cert-file={server.cert}", f"--key-file={server.key}", f"--trusted-ca-file={authority.file}"]
    revocations = ["--client-crl-file", authority.revoke(authority.issue("stolen", "app").serial)]
    flags = [*listener, f"--cacert={authority.file}", f"--cert={client.cert}", f"--key={client.key}"]
    etcd = EtcdProcess(str(require_tool("etcd")), tmp_path / "etcd")
    etcd.flags = (*listener, *revocations, f"--listen-client-urls={etcd.url},{member}")
    with etcd:
        with (
            pytest.raises(NotReady, match="Pass that list with --client-crl-file"),
            RecordingProxy(tmp_path, [member], flags),
        ):
            pass
        with RecordingProxy(tmp_path, [member], [*flags, *revocations]) as proxy:
            assert proxy.stop() == 0


@pytest.mark.parametrize(("flag", "reason"), [("--duration=1s", "time limit"), ("--max-size=300k", "size limit")])
def test_proxy_stops_recording_but_keeps_forwarding_when_the_size_or_time_limit_is_reached(
    etcd: EtcdProcess, tmp_path: Path, flag: str, reason: str
) -> None:
    with RecordingProxy(tmp_path, [etcd.url], [flag]) as proxy:
        client = Client(proxy.endpoint)
        assert until(lambda: client.put(b"k", os.urandom(5000)) and reason in proxy.log_text())
        files = {path: path.stat().st_size for path in proxy.directory.iterdir()}
        client.put(b"after", b"1")
        assert proxy.stop() == 0
    assert files == {path: path.stat().st_size for path in proxy.directory.iterdir()}
    assert "duration" in flag or sum(files.values()) <= 300_000
    assert list(Recording(proxy.directory).calls())[-1].complete


@pytest.mark.parametrize(
    ("fault", "message"), [("kill", "killed by signal 9"), ("suspend", "too slow"), ("limit", "File too large")]
)
def test_decoder_process_failure_ends_the_recording_early_without_failing_client_requests(
    etcd: EtcdProcess, tmp_path: Path, fault: str, message: str
) -> None:
    with RecordingProxy(tmp_path, [etcd.url]) as proxy:
        client = Client(proxy.endpoint)
        client.put(b"k", os.urandom(MEGABYTE))
        assert until(lambda: proxy.calls("/Put"))
        if fault == "limit":
            proxy.decoder.rlimit(resource.RLIMIT_FSIZE, (2 * MEGABYTE, 2 * MEGABYTE))
        else:
            getattr(proxy.decoder, fault)()
        assert until(lambda: client.get_all() and message in proxy.log_text())
        client.put(b"after", b"1")
        assert proxy.stop() == 1
    assert "incomplete" in proxy.log_text() and len(proxy.calls("/Put")) == 1
    assert not list(Recording(proxy.directory).calls())[-1].complete


def test_killing_the_proxy_ends_its_decoder_process_and_leaves_a_readable_recording(
    etcd: EtcdProcess, tmp_path: Path
) -> None:
    with RecordingProxy(tmp_path, [etcd.url]) as proxy:
        decoder = proxy.decoder
        Client(proxy.endpoint).put(b"k", b"v")
        assert until(lambda: proxy.calls("/Put"))
        proxy.process.kill()
        with suppress(psutil.NoSuchProcess):
            assert until(lambda: decoder.status() == psutil.STATUS_ZOMBIE)
    assert list(Recording(proxy.directory).calls())[-1][1:] == (False, "the proxy was killed")


def test_proxy_continues_recording_after_the_member_restarts(etcd: EtcdProcess, tmp_path: Path) -> None:
    """The proxy closes client connections while the member is down."""
    with RecordingProxy(tmp_path, [etcd.url]) as proxy:
        process, address = psutil.Process(proxy.pid), ("127.0.0.1", int(proxy.endpoint.rpartition(":")[2]))
        with socket.create_connection(address, 60) as half_closed:
            half_closed.sendall(b"GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n")
            half_closed.shutdown(socket.SHUT_WR)
            assert b"etcdserver" in b"".join(iter(lambda: half_closed.recv(1000), b""))
        with socket.create_connection(address, 60) as before:
            etcd.kill()
            with socket.create_connection(address, 60) as after, suppress(ConnectionResetError):
                assert before.recv(1) == after.recv(1) == b""
        assert until(lambda: "cannot forward connections" in proxy.log_text())
        assert until(lambda: [each.status for each in process.net_connections()] == [psutil.CONN_LISTEN])
        etcd.start()
        revision = Client(proxy.endpoint).put(b"k", b"v")
        assert proxy.stop() == 0
    assert [each.revision for each in Recording(proxy.directory).changes() if isinstance(each, Revision)] == [revision]


@pytest.mark.parametrize("is_recorded", [True, False])
def test_compaction_during_a_reconnect_ends_the_recording_only_if_its_revision_was_not_recorded(
    etcd, tmp_path, is_recorded
):
    with RecordingProxy(tmp_path, [etcd.url]) as proxy:
        client = Client(proxy.endpoint)
        client.put(b"k", b"v")
        recorded = client.txn({}, deletes=[b"k"])
        proxy.wait_until_recorded(recorded)
        proxy.decoder.suspend()
        etcd.kill()
        etcd.start()
        direct = Client(etcd.endpoint)
        direct.put(b"k", b"overwritten")
        last = direct.put(b"k", b"last")
        direct.compact(recorded if is_recorded else last)
        proxy.decoder.resume()
        if is_recorded:
            proxy.wait_until_recorded(last)
        else:
            assert until(lambda: f"the cluster compacted revision {recorded}" in proxy.log_text())
        assert etcdctl(proxy.endpoint, "--command-timeout=60s", "get", "k").stdout == "k\nlast\n"
        assert proxy.stop() == (0 if is_recorded else 1)
    assert list(Recording(proxy.directory).changes())[-1].complete == is_recorded


def test_proxy_applies_backpressure_to_the_client_when_the_member_stops_reading(
    etcd: EtcdProcess, tmp_path: Path
) -> None:
    with socket.create_server(("127.0.0.1", 0)) as member:
        members = [etcd.url, f"127.0.0.1:{member.getsockname()[1]}"]
        with RecordingProxy(tmp_path, members) as proxy:
            port, sent = int(list(proxy.routes)[1].rpartition(":")[2]), 0
            with socket.create_connection(("127.0.0.1", port), 1) as client, pytest.raises(TimeoutError):
                while sent < 100 * MEGABYTE:
                    sent += client.send(bytes(MEGABYTE))
            assert Client(proxy.endpoint).put(b"k", b"v")
            assert proxy.stop() == 0


def test_proxy_rejects_endpoints_that_belong_to_different_clusters(etcd: EtcdProcess, tmp_path: Path) -> None:
    with EtcdProcess(str(require_tool("etcd"))) as other:
        proxy = RecordingProxy(tmp_path, [etcd.url, other.url])
        with pytest.raises(NotReady, match="different clusters"):
            proxy.start()
    assert not list(proxy.directory.iterdir())


def test_recording_continues_on_another_member_when_the_watched_member_dies(tmp_path: Path) -> None:
    members = [EtcdProcess(str(require_tool("etcd")), tmp_path / f"member{number}") for number in range(3)]
    form_cluster({each.folder.name: each for each in members}, "--unsafe-no-fsync")
    with ExitStack() as stack:
        for member in members:
            stack.callback(member.close)
        start_members(members)
        with RecordingProxy(tmp_path, [each.url for each in members]) as proxy:
            survivor = list(proxy.routes)[1]
            Client(proxy.endpoint).put(b"before", b"1")
            members[0].kill()
            assert until(lambda: etcdctl(survivor, "--command-timeout=2s", "put", "after", "1").returncode == 0)
            assert proxy.stop() == 0
    assert {each.origin.member for each in proxy.calls("/Put")} == {each.endpoint for each in members[:2]}
    changes = Recording(proxy.directory).changes()
    assert {each.events[0].kv.key for each in changes if isinstance(each, Revision)} == {b"before", b"after"}
