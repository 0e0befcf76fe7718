"""Fuzz targets above the transport layer: protobuf requests for every RPC on a member, and the gateway's JSON."""

from __future__ import annotations

from functools import cache

from pyetcd.api.http.json_gateway.decode import decode
from pyetcd.api.http.json_gateway.encode import UNARY
from pyetcd.api.http.json_gateway.routes import Route, routes
from pyetcd.api.http.json_gateway.scanner import JSONSyntaxError, Scanner
from pyetcd.api.http.json_gateway.tokenizer import JSONValueError
from pyetcd.go_compat.url_paths import BadTarget, clean, escaped_path, segments, split_target, unescape
from pyetcd.operations.logs.logger import Logger, LogOutput
from pyetcd.operations.request_telemetry.request_log import ApplyLogger
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.transport.http2.grpc_method import Kind
from tests.api.rpc.auth_setup import AuthCall, AuthWorld
from tests.fuzz.target import Target

CALLS_PER_MEMBER = 300


class Members:
    """Provides a member that keeps its state between inputs, and replaces it after CALLS_PER_MEMBER requests."""

    def __init__(self) -> None:
        self._made = 0
        self._world: AuthWorld | None = None

    def world(self) -> AuthWorld:
        if self._world is None or self._made % CALLS_PER_MEMBER == 0:
            self._world = _with_slow_apply_logging(AuthWorld())
            for number in range(3):
                request = rpc.PutRequest(key=b"k%d" % number, value=b"v")
                self._world.call("KV/Put", request)
        self._made += 1
        return self._world


def _with_slow_apply_logging(world: AuthWorld) -> AuthWorld:
    """Log every applied entry as slow, so that an error in formatting a log line also fails the target."""
    durations = world.member.durations
    lines = ApplyLogger(Logger(LogOutput([])), durations)
    durations.warning = durations.fast_below = -1.0
    durations.on_slow_apply, durations.on_failed_apply = lines.slow_apply, lines.failed_apply
    return world


_members = Members()


def request(data: bytes) -> None:
    """Send a request, and check that the member has not crashed and is consistent. The first byte selects the RPC."""
    if not data:
        return
    world = _members.world()
    paths = sorted(world.methods)
    method = world.methods[paths[data[0] % len(paths)]]
    call = AuthCall(rpc.RangeResponse)
    call.send = call.send_many = lambda _body: None  # type: ignore[method-assign,assignment]
    if method.kind is Kind.BIDI:
        session = method.start(call)  # type: ignore[call-arg]
        session.message(data[1:])
        world.settle()
        session.half_close()
    else:
        method.start(call, data[1:])
    world.settle()
    if call.open:
        call.reset()
        world.settle()
    assert not world.world.crashes
    world.member.store.check()


def _requests() -> tuple[bytes, ...]:
    """Return the seed inputs, which combine every RPC with a few bodies that are valid for many RPCs."""
    bodies = (
        b"",
        b"\x0a\x02k1\x12\x01z",
        rpc.TxnRequest(
            compare=[{"key": b"k1", "target": "VERSION", "version": 1}],
            success=[
                {"request_put": {"key": b"k1", "value": b"2"}},
                {"request_range": {"key": b"k", "range_end": b"l"}},
            ],
            failure=[{"request_txn": {"success": [{"request_delete_range": {"key": b"k2"}}]}}],
        ).SerializeToString(),
        rpc.WatchRequest(create_request={"key": b"k", "range_end": b"\0", "start_revision": 1}).SerializeToString(),
        rpc.LeaseGrantRequest(TTL=10, ID=7).SerializeToString(),
        rpc.RangeRequest(key=b"\0", range_end=b"\0", limit=1, sort_order=2, sort_target=3).SerializeToString(),
    )
    count = len(AuthWorld().methods)
    return tuple(bytes((number,)) + body for number in range(count) for body in bodies)


@cache
def _routes() -> list[Route]:
    methods = {f"/{path}".encode(): method for path, method in AuthWorld().methods.items()}
    return list(dict(sorted(routes(methods).items())).values())


def json(data: bytes) -> None:
    """Decode JSON to a message, and check that every accepted message can be encoded as JSON again."""
    if not data:
        return
    route = _routes()[data[0] % len(_routes())]
    scanner = Scanner()
    scanner.feed(data[1:])
    scanner.end()
    try:
        while (value := scanner.next()) is not None:
            UNARY.encode(decode(value, route.request), route.request)
    except (JSONSyntaxError, JSONValueError):
        return


def target(data: bytes) -> None:
    """Parse an HTTP/1.1 request target, and check that cleaning its path is idempotent."""
    try:
        path, _query = split_target(data.decode("latin-1"))
    except BadTarget:
        return
    once = clean(escaped_path(path))
    assert clean(once) == once
    segments(once)
    unescape(once)


_BODIES = (
    b'{"key":"YQ==","range_end":"Yg==","limit":"3","keysOnly":true,"sort_order":"DESCEND"}',
    b'{"create_request":{"key":"YQ==","filters":["NOPUT",1],"start_revision":1e0}} {"progress_request":{}}',
    b'{"compare":[{"result":"EQUAL","version":-0}],"success":[{"requestPut":{"value":"_-8"}}],"x":[{},null,"\\u00e9"]}',
    b'{"name":"n","password":"\\ud83d\\ude00","options":{"no_password":false},"ID":"12","TTL":60}',
)

TARGETS = (
    Target("requests", request, _requests(), 512),
    Target("json", json, tuple(bytes((number,)) + body for number in range(0, 40, 5) for body in _BODIES), 1024),
    Target("http-target", target, (b"/v3/kv/put", b"/a//b/../%2e/%41?q=1&r", b"http://h:1/x;y?z"), 512),
)
