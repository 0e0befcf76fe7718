"""Forwarded requests share a few streams, and have no more rights than the client has at the source."""

from concurrent.futures import Future
from contextlib import closing

import grpc
import pytest
from pyetcd.migrate.methods.mirror.replication.write_forwarding import RENEWAL_STREAMS, WriteForwarder

from pyetcd.pb import auth_pb2 as authpb
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.client import AccessSettings, ClusterClient
from pyetcd.remote_cluster.leases import KEEP_ALIVE
from tests.migrate.auth_client import User, ask
from tests.migrate.migration_process import Mirror, run_subcommand
from tests.migrate.source_clusters import SecuredSource
from tests.migrate.workload import KV, LEASE, Client, until
from tests.plugins.cleanup import after_test
from tests.remote_cluster.test_auth import enable_auth


def renew(client, *leases):
    requests = (rpc.LeaseKeepAliveRequest(ID=each).SerializeToString() for each in leases)
    stream = client.channel.stream_stream(KEEP_ALIVE)(requests, timeout=60, metadata=client.metadata)
    return [rpc.LeaseKeepAliveResponse.FromString(each).TTL for each in stream]


def status_of(send, *arguments):
    result = Future()
    send(*arguments, lambda _body, code, _text: result.set_result(code))
    return result.result(60)


@pytest.mark.parametrize("user", ["", pytest.param("root", marks=pytest.mark.all)])
def test_forwarded_request_carries_neither_the_certificate_name_nor_the_login_of_the_migration(user, tmp_path):
    secured = SecuredSource(tmp_path, "secret")
    after_test.callback(secured.server.kill)
    own, put = secured.authority.issue("root", "root"), rpc.PutRequest(key=b"k").SerializeToString()
    access = AccessSettings(user, "secret", str(secured.files["cacert"]), own.cert, own.key)
    lease = int(secured.etcdctl("lease", "grant", "600").split()[1], 16)
    with closing(ClusterClient([secured.endpoint], access)) as source:
        for is_fenced, expected in ((False, grpc.StatusCode.INVALID_ARGUMENT), (True, grpc.StatusCode.OK)):
            forwarder = WriteForwarder(source, lambda is_fenced=is_fenced: is_fenced)
            assert status_of(forwarder.send, KV + "Put", put) == expected.value[0]
            assert status_of(forwarder.renew, lease, False) == expected.value[0]


@pytest.mark.all
def test_renewal_is_rejected_as_soon_as_the_source_revokes_the_permission(source, tmp_path):
    enable_auth(source.endpoint)
    root, permission = User(source.endpoint, "root", "secret"), authpb.Permission(permType="WRITE", key=b"k")
    root.put(b"k", b"v", lease := root.grant(600))
    ask(root, "RoleAdd", rpc.AuthRoleAddRequest(name="writer"))
    ask(root, "RoleGrantPermission", rpc.AuthRoleGrantPermissionRequest(name="writer", perm=permission))
    ask(root, "UserGrantRole", rpc.AuthUserGrantRoleRequest(user="ann", role="writer"))
    with Mirror([source.endpoint], tmp_path / "mirror", "--forward-writes", "--user=root:secret") as mirror:
        ann = User(mirror.endpoint, "ann", "secret")
        assert renew(ann, lease) == [600]
        with pytest.raises(grpc.RpcError, match="user name is empty"):
            renew(Client(mirror.endpoint), lease)
        ask(root, "UserRevokeRole", rpc.AuthUserRevokeRoleRequest(name="ann", role="writer"))
        with pytest.raises(grpc.RpcError, match=r"permission denied|invalid auth token"):
            renew(ann, lease)


@pytest.mark.all
def test_mirror_without_access_to_the_users_serves_no_client_until_access_returns(source, mirror):
    create = rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=b"k")).SerializeToString()
    client = Client(mirror.endpoint)
    watch = client.channel.stream_stream("/etcdserverpb.Watch/Watch")(iter([create]), timeout=120)
    next(watch)
    enable_auth(source.endpoint)
    with pytest.raises(grpc.RpcError, match="does not serve clients"):
        next(watch)
    assert until(lambda: "suspended" in mirror.status())
    with closing(ClusterClient([mirror.endpoint])) as prober:
        assert [prober.http_response(path).status for path in ("/health", "/readyz", "/livez")] == [503, 503, 200]
    source.kill()
    mirror.restart()
    for request in (Client(mirror.endpoint).get_all, Client(mirror.endpoint).hash_kv):
        with pytest.raises(grpc.RpcError, match="does not serve clients"):
            request()
    source.start()
    ask(User(source.endpoint, "root", "secret"), "AuthDisable", rpc.AuthDisableRequest())
    assert until(lambda: "suspended" not in mirror.status())
    assert Client(mirror.endpoint).revision() == 1


@pytest.mark.all
def test_renewals_keep_their_order_and_share_streams_that_do_not_count_as_direct_clients(source, tmp_path):
    with Mirror([source.endpoint], tmp_path / "mirror", "--forward-writes") as mirror:
        client = Client(mirror.endpoint)
        leases = [client.grant(ttl) for ttl in (600, 700, 800)]
        assert renew(client, *leases * 700) == [600, 700, 800] * 700
        usage = run_subcommand("cutover", mirror.data_dir, "--fence=none", "--dry-run")["usage"]
        assert usage["calls"]["LeaseKeepAlive"] <= 2 * RENEWAL_STREAMS and not usage["direct_streams"]


def test_forwarded_error_has_the_exact_text_of_the_source(source):
    enable_auth(source.endpoint)
    text, put = Future(), rpc.PutRequest(key=b"k").SerializeToString()
    with closing(ClusterClient([source.endpoint])) as client:
        WriteForwarder(client).send(KV + "Put", put, lambda *response: text.set_result(response[2]))
        assert text.result(60) == "etcdserver: user name is empty"


@pytest.mark.all
def test_lease_queries_show_forwarded_changes_at_once_and_still_work_without_the_source(source, tmp_path):
    with Mirror([source.endpoint], tmp_path / "mirror", "--forward-writes") as mirror:
        client = Client(mirror.endpoint)
        kept, revoked = client.grant(600), client.grant(600)
        assert client.time_to_live(kept).grantedTTL == 600
        assert len(client.call(LEASE + "LeaseLeases", rpc.LeaseLeasesRequest(), rpc.LeaseLeasesResponse).leases) == 2
        client.put(b"a", b"v", kept)
        client.put(b"b", b"v", revoked)
        client.revoke(revoked)
        assert client.time_to_live(revoked).TTL == -1
        source.kill()
        assert client.time_to_live(kept).keys == [b"a"]
