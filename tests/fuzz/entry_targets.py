"""A fuzz target that checks that an admitted request has the same effect when it is applied from its log entry."""

from pyetcd.pb import raft_internal_pb2 as internal
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.pb.lenient_parser import merge_leniently
from pyetcd.state.apply import entry_codec
from pyetcd.state.mvcc.backend import Bucket
from pyetcd.state.mvcc.memory_backend import MemoryBackend
from pyetcd.transport.http2.grpc_method import Kind
from tests.api.rpc.auth_setup import AuthCall, AuthWorld
from tests.fuzz.target import Target
from tests.pb.unusual_encodings import field, groups, put, unusual_requests
from tests.simulation.machine import load_machine
from tests.state.apply.test_payload import kubernetes_update

METHODS = sorted(path for path, method in AuthWorld().methods.items() if method.kind is Kind.UNARY)


def path_of(method):
    return next(path for path in METHODS if path.endswith(method))


def check_replay(path, body, user=None):
    """Send a request, and compare the state with that of a member that has only the log. Return the gRPC status.

    If ``user`` is not None, authentication is enabled. The user "" sends no token.
    """
    server = AuthWorld()
    server.methods[path_of("KV/Txn")].start.__self__.max_txn_ops = 10_000
    server.must("Lease/LeaseGrant", rpc.LeaseGrantRequest(ID=1, TTL=60))
    server.must("KV/Put", rpc.PutRequest(key=b"k", value=b"old", lease=1))
    server.allow("k", 2, b"k")
    if user is not None:
        server.enable()
    call = AuthCall(None, [(b"token", server.tokens[user])] if user else ())
    call.send = bool
    server.methods[path].start(call, body)
    server.settle()
    world = server.world
    admitted = _rows(world.backend)
    load_machine(world.backend)
    world.backend = MemoryBackend()
    world.restart()
    world.member.start()
    world.settle()
    assert not world.crashes
    assert _rows(world.backend) == admitted
    return call.status


def check_lenient_parser(name, body):
    """Check that a request that the library accepts has the same fields after the lenient parser has walked it."""
    expected, found = internal.InternalRaftRequest(), internal.InternalRaftRequest()
    getattr(expected, name).MergeFromString(body)
    merge_leniently(found, entry_codec.encode(name, body + groups(101), 1))
    assert entry_codec.normalize(getattr(found, name)) == entry_codec.normalize(getattr(expected, name))


def _rows(backend):
    rows = {(bucket, key): value for bucket in Bucket for key, value in backend.scan(bucket, b"", None)}
    del rows[Bucket.META, b"consistent_index"], rows[Bucket.META, b"term"]  # A restart begins a new term.
    return rows


def entry(data):
    """The first byte selects the RPC, and the second byte selects the user."""
    if len(data) > 1:
        check_replay(METHODS[data[0] % len(METHODS)], data[2:], (None, "", "k", "root")[data[1] % 4])


def _seeds():
    requests = [(path, field(1, b"k") + groups(100)) for path in METHODS]
    requests += [("KV/Put", put()), ("KV/Txn", kubernetes_update(b"v").SerializeToString())]
    requests += [each for each in unusual_requests().values() if len(each[1]) < 1000]
    return tuple(bytes((METHODS.index(path_of(method)), 0)) + body for method, body in requests)


TARGETS = (Target("entries", entry, _seeds(), 1024),)
