"""The table of etcd changes that can break clients agrees with etcd's binaries and with the manual."""

import json
import ssl
import subprocess
from contextlib import closing, suppress
from http.client import HTTPConnection, HTTPSConnection

import grpc
import pytest

from pyetcd.grpc_client.pipelined_calls import PipelinedCalls
from pyetcd.launch.certificates import Authority
from pyetcd.remote_cluster.connection_settings import read_endpoints
from pyetcd.remote_cluster.versions import CLIENT_CHANGES, crossed_changes, parse_version
from tests.compat.replay.replaying import RawClient
from tests.histories.cluster import program
from tests.plugins.cleanup import after_test
from tests.servers import LOW_BCRYPT_COST, Server, free_ports
from tests.upstream_tools import ROOT


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        ("3.5.16", "3.5.23", []),
        ("3.5.16", "3.5.27", ["negative watch revisions"]),
        ("3.5.33", "3.5.33", []),
        ("3.7.1", "3.7.5", []),
        ("3.7.1", "3.5.33", []),
        ("unknown", "3.7.1", []),
        ("3.5.16", "unknown", []),
        ("3.5.29", "3.5.30", ["Txn put permissions"]),
        ("3.5.33 3.5.32", "3.5.33", ["Watch permissions"]),
        ("3.6.14", "3.6.9", ["root for Status", "root for discovery"]),
        ("3.5.33", "3.6.14", ["JSON gateway errors", "JSON gateway requests", "clients on peer URLs"]),
    ],
)
def test_change_is_selected_only_if_the_new_version_has_it_and_an_old_one_lacks_it(old, new, expected):
    assert [each.name for each in crossed_changes(old.split(), new, lambda _: True)] == expected
    assert crossed_changes(old.split(), new, lambda _: False) == []


def test_manual_lists_every_change_with_its_releases():
    rows = "".join(f"| {each.name} | {each.effect}. | {each.describe_releases()} |\n" for each in CLIENT_CHANGES)
    assert f"--- |\n{rows}\n" in (ROOT / "docs/reference/etcd-versions.md").read_text()


def connect(endpoint, user=""):
    client = RawClient(endpoint)
    after_test.callback(client.close)
    if user:
        client.log_in(user, "secret")
    return client


def error_of(client, method, /, **fields):
    try:
        client(method, **fields)
    except grpc.RpcError as error:
        return error.details()
    return ""


def is_denied(client, method, /, **fields):
    return error_of(client, method, **fields).endswith(("permission denied", "user name is empty"))


def gateway_error(server, path, body="{}"):
    with closing(HTTPConnection(server.endpoint, timeout=60)) as connection:
        connection.request("POST", path, body)
        return json.load(connection.getresponse())


def rejects_connection_header(server):
    (endpoint,) = read_endpoints([server.endpoint])
    with closing(
        PipelinedCalls(endpoint, "/grpc.health.v1.Health/Check", [("connection", "keep-alive")], None)
    ) as calls:
        return calls.start(b"", 60).exception() is not None


def rejects_certificate(authority, port, digest):
    """Sign a certificate with OpenSSL, because the cryptography package cannot sign with SHA-1."""
    pair = authority.issue(digest, "app")
    signer = "-CA", authority.file, "-CAkey", authority.folder / "ca.key", "-set_serial", "7"
    request = subprocess.check_output(["openssl", "req", "-new", "-key", pair.key, "-subj", "/CN=app"])
    subprocess.check_output(["openssl", "x509", "-req", "-out", pair.cert, f"-{digest}", *signer], input=request)
    context = ssl.create_default_context(cafile=authority.file)
    context.set_ciphers("DEFAULT:@SECLEVEL=0")
    context.load_cert_chain(*pair)
    with suppress(OSError), closing(HTTPSConnection("127.0.0.1", port, timeout=60, context=context)) as connection:
        connection.request("GET", "/version")
        return not connection.getresponse().read()
    return True


def observe(server):
    """Return the server's version and, for each change, whether each affected request shows the new behavior."""
    anonymous = connect(server.endpoint)
    status = anonymous("Maintenance.Status")
    rejects_negative_watch = anonymous.watch().create(key=b"r", start_revision=-1).canceled
    anonymous("Lease.LeaseGrant", ID=1, TTL=3600)
    anonymous("KV.Put", key=b"secret", lease=1)
    for name in ("root", "app"):
        anonymous("Auth.UserAdd", name=name, password="secret")
        anonymous("Auth.RoleAdd", name=name)
        anonymous("Auth.UserGrantRole", user=name, role=name)
    for key, access in ((b"r", "READ"), (b"w", "WRITE")):
        anonymous("Auth.RoleGrantPermission", name="app", perm={"key": key, "permType": access})
    peer_error = error_of(connect(f"127.0.0.1:{server.peer_port}"), "KV.Range", key=b"r")
    bodies = {"maintenance/status": "null", "kv/range": '{"key":[97]}', "kv/put": '{"key":"YQ==","key":"YQ=="}'}
    rejected = ["code" in gateway_error(server, f"/v3/{path}", body) for path, body in bodies.items()]
    anonymous("Auth.AuthEnable")
    app, root = connect(server.endpoint, "app"), connect(server.endpoint, "root")
    lists = "Cluster.MemberList", "Maintenance.Alarm"
    nested = {"request_txn": {"success": [{"request_range": {"key": b"secret"}}]}}
    return parse_version(status.version), {
        "tokens for discovery and leases": [
            *(is_denied(anonymous, each) for each in (*lists, "Lease.LeaseLeases")),
            is_denied(anonymous, "Lease.LeaseGrant", ID=2, TTL=3600),
            *(is_denied(anonymous, f"Lease.Lease{each}", ID=2) for each in ("KeepAlive", "TimeToLive", "Revoke")),
        ],
        "maintenance permissions": [
            is_denied(anonymous, "Maintenance.Status"),
            is_denied(app, "Maintenance.MoveLeader", targetID=status.header.member_id),
            is_denied(app, "Maintenance.Downgrade", version="invalid"),
        ],
        "root for compactions and alarms": [
            is_denied(app, "KV.Compact", revision=1),
            is_denied(app, "Maintenance.Alarm", action="DEACTIVATE", alarm="NOSPACE"),
        ],
        "root for Status": [is_denied(app, "Maintenance.Status")],
        "root for discovery": [is_denied(app, each) for each in lists],
        "lease permissions": [is_denied(app, "Lease.LeaseKeepAlive", ID=1), is_denied(app, "Lease.LeaseLeases")],
        "LeaseTimeToLive permissions": [is_denied(app, "Lease.LeaseTimeToLive", ID=1, keys=True)],
        "nested Txn permissions": [is_denied(app, "KV.Txn", success=[nested])],
        "Txn put permissions": [
            is_denied(app, "KV.Txn", success=[{"request_put": {"key": b"w", **option}}])
            for option in ({"prev_kv": True}, {"lease": 1})
        ],
        "Watch permissions": [app.watch().create(key=b"r", range_end=b"\0").canceled],
        "empty permission ranges": [
            bool(error_of(root, "Auth.RoleGrantPermission", name="app", perm={"key": b"b", "range_end": b"a"}))
        ],
        "long passwords": [
            bool(error_of(root, f"Auth.User{each}", name=name, password="x" * 73))
            for each, name in (("Add", "new"), ("ChangePassword", "app"))
        ],
        "JSON gateway errors": [
            "error" not in gateway_error(server, "/v3/kv/put"),
            "grpc_code" not in gateway_error(server, "/v3/maintenance/snapshot")["error"],
        ],
        "JSON gateway requests": rejected,
        "clients on peer URLs": [bool(peer_error)],
        "keys_only leases": [not root("KV.Range", key=b"secret", keys_only=True).kvs[0].lease],
        "connection header": [rejects_connection_header(server)],
        "negative watch revisions": [rejects_negative_watch],
    }


@pytest.mark.all
@pytest.mark.parametrize("release", ["3.4.16", "3.5.16", "3.5", "3.6.0", "3.6", "3.7", "3.7.5", "pyetcd"])
def test_server_shows_exactly_the_changes_that_the_table_lists_for_its_version(tmp_path, release):
    server, authority, port = Server(program(release), tmp_path), Authority(tmp_path / "ca"), next(free_ports)
    pair = authority.server()
    tls = f"--cert-file={pair.cert}", f"--key-file={pair.key}", f"--trusted-ca-file={authority.file}"
    server.flags = (LOW_BCRYPT_COST, f"--listen-client-urls={server.url},https://127.0.0.1:{port}", *tls)
    with server:
        version, observed = observe(server)
        assert not rejects_certificate(authority, port, "sha256")
        observed["SHA-1 certificates"] = [rejects_certificate(authority, port, "sha1")]
    assert observed == {each.name: [each.is_in(version)] * len(observed[each.name]) for each in CLIENT_CHANGES}
