"""Run the checkers on upstream etcd with planted bugs."""

import tempfile
from contextlib import closing, contextmanager
from pathlib import Path

from pyetcd.conformance.cli import main

from tests.compat.record.recording_proxy import RecordingProxy
from tests.compat.replay.replaying import RawClient
from tests.conformance.tampering_proxy import tampering_proxy
from tests.servers import LOW_BCRYPT_COST, UPSTREAM_ETCD, Server

ITEMS = {"key": b"/items/", "range_end": b"/items0"}


@contextmanager
def etcd_with(*bugs):
    with (
        tempfile.TemporaryDirectory() as folder,
        Server(UPSTREAM_ETCD, Path(folder), ["--unsafe-no-fsync", LOW_BCRYPT_COST]) as etcd,
        tampering_proxy(etcd.endpoint, bugs=bugs) as url,
    ):
        yield url


def conformance(bugs, *arguments):
    """Return the exit status of a ``pyetcd conformance`` command."""
    with etcd_with(*bugs) as url:
        return main([*arguments, f"--endpoint={url}", "--dedicated-cluster"])


def record(folder):
    """Return a recording with requests that every planted bug affects."""
    with (
        Server(UPSTREAM_ETCD, folder / "source", [LOW_BCRYPT_COST]) as source,
        RecordingProxy(folder, [source.endpoint]) as proxy,
        closing(RawClient(proxy.endpoint)) as client,
    ):
        _use_keys(client)
        _use_auth(client)
        assert proxy.stop() == 0
    return proxy.directory


def _use_keys(client):
    stream, quiet = client.watch(), client.watch()
    stream.create(**ITEMS, prev_kv=True)
    quiet.create(key=b"/items/a", filters=["NOPUT"])
    old = client("KV.Put", key=b"/items/a", value=b"\xff").header.revision
    client("KV.Put", key=b"/items/a", value=b"\xfe" * 200_000, prev_kv=True)  # This exceeds the HTTP/2 window.
    lease = client("Lease.LeaseGrant", TTL=600).ID
    client("KV.Txn", success=[{"request_put": {"key": b"/items/b", "lease": lease}}])
    client("KV.Txn", compare=[{"key": b"/items/a", "version": 9}], failure=[{"request_range": ITEMS}])
    client("Lease.LeaseKeepAlive", ID=lease)
    for options in ({"limit": 1}, {"revision": old}, {"sort_order": "DESCEND"}):
        client("KV.Range", **ITEMS, **options)
    client("KV.RangeStream", **ITEMS)
    client("Lease.LeaseTimeToLive", ID=lease, keys=True)
    stream.receive_through(client("KV.DeleteRange", key=b"/items/b").header.revision)
    client("KV.Put", key=b"/other")
    stream.send(progress_request={})
    stream.receive()


def _use_auth(client):
    client("Auth.RoleAdd", name="reader")
    client("Auth.RoleGrantPermission", name="reader", perm={"permType": "READ", **ITEMS})
    for name in ("root", "reader"):
        client("Auth.UserAdd", name=name, password="secret")
        client("Auth.UserGrantRole", user=name, role=name)
    client("Auth.UserGet", name="reader")
    client("Auth.AuthEnable")
    client.log_in("reader", "secret")
    client("KV.Range", **ITEMS)
    client.watch().create(**ITEMS)
    client.error("KV.Range", key=b"/other")
    client.error("KV.Put", key=b"/items/a")
    client.log_in("root", "secret")
    client("Auth.AuthDisable")
