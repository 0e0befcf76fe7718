"""The handlers for ``/raft`` and its subpaths on a member that has peers (docs/protocol/peers.md#the-peer-port)."""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial

from twisted.web.http import datetimeToString

from pyetcd.api.http.response_writer import (
    HANG_UP,
    Done,
    Request,
    Response,
    ResponseWriter,
    Upload,
    http_error,
    method_not_allowed,
)
from pyetcd.consensus.rafthttp.headers import MemberIdentity, PeerRejection
from pyetcd.consensus.rafthttp.incoming_snapshot import IncomingSnapshot
from pyetcd.consensus.rafthttp.transport import Transport


def _delivery_response(identity: MemberIdentity, rejection: PeerRejection | None) -> Response:
    return Response(204, headers=_cluster(identity)) if rejection is None else _error_response(identity, rejection)


def _error_response(identity: MemberIdentity, rejection: PeerRejection, **headers: str) -> Response:
    return http_error(rejection.status, rejection.text, **_cluster(identity), **headers)


def _cluster(identity: MemberIdentity) -> dict[str, str]:
    return {"X-Etcd-Cluster-Id": f"{identity.cluster_id:x}"}


class RaftMessages:
    """The handler for ``/raft``, which receives single Raft messages."""

    body_limit = 64 << 20

    def __init__(self, transport: Transport) -> None:
        self._transport = transport

    def __call__(self, request: Request, done: Done) -> None:
        if request.method != "POST":
            done(method_not_allowed("POST"))
            return
        try:
            rejection = self._transport.validate_message(request.headers)
        except ValueError:
            done(HANG_UP)
            return
        done(_delivery_response(self._transport.identity, rejection or self._receive(request.body)))

    def _receive(self, body: bytes | None) -> PeerRejection | None:
        return (
            PeerRejection(400, "error reading raft message") if body is None else self._transport.receive_message(body)
        )


class RaftSnapshots:
    """The handler for ``/raft/snapshot``, which streams the request body to the Raft transport."""

    def __init__(self, transport: Transport) -> None:
        self._transport = transport

    def __call__(self, request: Request, done: Done) -> None:
        """Reject a request that is not a POST or has a malformed version header.

        Only such invalid requests reach this method. The server passes valid requests to the ``upload`` method.
        """
        self._transport.rejected_snapshots += 1
        done(HANG_UP if request.method == "POST" else method_not_allowed("POST"))

    def upload(self, method: str, headers: Mapping[str, str]) -> Upload | None:
        try:
            incoming = self._transport.receive_snapshot(headers) if method == "POST" else None
        except ValueError:
            return None
        return None if incoming is None else _SnapshotUpload(incoming, self._transport.identity)


class _SnapshotUpload:
    """Receives the body of an incoming snapshot as a stream. Implements Upload."""

    def __init__(self, incoming: IncomingSnapshot, identity: MemberIdentity) -> None:
        self.feed = incoming.feed
        self.lost = incoming.lost
        self._end = incoming.end
        self._identity = identity

    def end(self, done: Done) -> None:
        self._end(lambda rejection: done(_delivery_response(self._identity, rejection)))


class RaftStreams:
    """The handler for paths under ``/raft/stream/``, whose responses stream indefinitely."""

    def __init__(self, transport: Transport) -> None:
        self._transport = transport

    def body_limit(self, _method: str, _path: str) -> int:
        return 0

    def __call__(self, request: Request, writer: ResponseWriter) -> None:
        if request.method != "GET":
            writer.respond(method_not_allowed("GET"))
            return
        try:
            validated = self._transport.validate_stream(request.path, request.headers)
        except ValueError:
            writer.respond(HANG_UP)
            return
        identity = self._transport.identity
        if isinstance(validated, PeerRejection):
            writer.respond(_error_response(identity, validated, **{"X-Server-Version": identity.version}))
            return
        stream = self._transport.open_stream(validated, writer.upgrade(_stream_headers(identity), _DiscardInput()))
        writer.on_lost = partial(self._transport.close_stream, validated, stream)


def _stream_headers(identity: MemberIdentity) -> bytes:
    date = datetimeToString().decode()
    headers = {**_cluster(identity), "X-Server-Version": identity.version, "Date": date, "Transfer-Encoding": "chunked"}
    lines = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
    return f"HTTP/1.1 200 OK\r\n{lines}\r\n".encode()


class _DiscardInput:
    """An UpgradeReceiver that discards all data received on an outgoing Raft stream.

    The peer only reads from such a stream, so no incoming data is expected.
    """

    def received(self, data: bytes) -> None: ...

    def drained(self) -> None: ...

    def disconnected(self) -> None: ...
