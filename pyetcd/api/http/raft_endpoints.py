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
from pyetcd.consensus.rafthttp.headers import MemberIdentity, Refusal
from pyetcd.consensus.rafthttp.incoming_snapshot import IncomingSnapshot
from pyetcd.consensus.rafthttp.transport import Transport


def _taken(own: MemberIdentity, refusal: Refusal | None) -> Response:
    return Response(204, headers=_cluster(own)) if refusal is None else _error_response(own, refusal)


def _error_response(own: MemberIdentity, refusal: Refusal, **headers: str) -> Response:
    return http_error(refusal.status, refusal.text, **_cluster(own), **headers)


def _cluster(own: MemberIdentity) -> dict[str, str]:
    return {"X-Etcd-Cluster-Id": f"{own.cluster_id:x}"}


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
            refusal = self._transport.validate_message(request.headers)
        except ValueError:
            done(HANG_UP)
            return
        done(_taken(self._transport.own, refusal or self._take(request.body)))

    def _take(self, body: bytes | None) -> Refusal | None:
        return Refusal(400, "error reading raft message") if body is None else self._transport.take_message(body)


class RaftSnapshots:
    """The handler for ``/raft/snapshot``, which streams the request body to the Raft transport."""

    def __init__(self, transport: Transport) -> None:
        self._transport = transport

    def __call__(self, request: Request, done: Done) -> None:
        """Reject a request that is not a POST or has a malformed version header.

        Only such invalid requests reach this method. The server passes valid requests to the ``upload`` method.
        """
        self._transport.refused_snapshots += 1
        done(HANG_UP if request.method == "POST" else method_not_allowed("POST"))

    def upload(self, method: str, headers: Mapping[str, str]) -> Upload | None:
        try:
            incoming = self._transport.take_snapshot(headers) if method == "POST" else None
        except ValueError:
            return None
        return None if incoming is None else _SnapshotUpload(incoming, self._transport.own)


class _SnapshotUpload:
    """Receives the body of an incoming snapshot as a stream. Implements Upload."""

    def __init__(self, incoming: IncomingSnapshot, own: MemberIdentity) -> None:
        self.feed = incoming.feed
        self.lost = incoming.lost
        self._end = incoming.end
        self._own = own

    def end(self, done: Done) -> None:
        self._end(lambda refusal: done(_taken(self._own, refusal)))


class RaftStreams:
    """The handler for paths under ``/raft/stream/``, whose responses stream indefinitely."""

    def __init__(self, transport: Transport) -> None:
        self._transport = transport

    def body_limit(self, _method: str, _path: str) -> int:
        return 0

    def __call__(self, request: Request, writer: ResponseWriter) -> None:
        if request.method != "GET":
            writer.answer(method_not_allowed("GET"))
            return
        try:
            validated = self._transport.validate_stream(request.path, request.headers)
        except ValueError:
            writer.answer(HANG_UP)
            return
        own = self._transport.own
        if isinstance(validated, Refusal):
            writer.answer(_error_response(own, validated, **{"X-Server-Version": own.release}))
            return
        stream = self._transport.open_stream(validated, writer.upgrade(_stream_head(own), _DiscardInput()))
        writer.on_lost = partial(self._transport.close_stream, validated, stream)


def _stream_head(own: MemberIdentity) -> bytes:
    date = datetimeToString().decode()
    headers = {**_cluster(own), "X-Server-Version": own.release, "Date": date, "Transfer-Encoding": "chunked"}
    lines = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
    return f"HTTP/1.1 200 OK\r\n{lines}\r\n".encode()


class _DiscardInput:
    """Ignores the input on a Raft stream, because the peer that reads the stream sends no more data.

    Implements UpgradeReceiver.
    """

    def received(self, data: bytes) -> None: ...

    def drained(self) -> None: ...

    def gone(self) -> None: ...
