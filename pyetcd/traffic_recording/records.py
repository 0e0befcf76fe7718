"""The types of the records in a recording.

All times in these records are in seconds since the start of the recording. Messages are encoded as protobuf, even if
the client used the JSON gateway.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from pyetcd.pb.kv_pb2 import Event

NO_STATUS: Final = -1
"""The code of a request that ended without a gRPC status, because it was canceled or its connection closed."""


class RecordingError(Exception):
    """A recording cannot be created or read. The message is meant for the user."""


class Origin(NamedTuple):
    """The method and the sender of a request.

    Attributes:
        path: The gRPC method, such as "/etcdserverpb.KV/Put", or the path of the URL if ``protocol`` is "http".
        client: The client's address as HOST:PORT, which also identifies the connection.
        user: The etcd user. It is "" if the request has no credentials, or has a token whose user is unknown.
        credential: "token", "certificate", or "" if the request has no credentials.
        protocol: "grpc" for gRPC, "json" for the JSON gateway, or "http" for any other HTTP request. No request or
            response messages are recorded for "http".
        member: The member that received the request.
        require_leader: Whether the request has the ``hasleader`` metadata.
        api_version: The value of the ``client-api-version`` metadata.
    """

    path: str
    client: str = ""
    user: str = ""
    credential: str = ""
    user_agent: str = ""
    protocol: str = "grpc"
    member: str = ""
    require_leader: bool = False
    api_version: str = ""


class UnaryCall(NamedTuple):
    """A unary request and its response. ``began`` is the start time of the call, and ``time`` is the end time.

    If the gRPC status ``code`` is not 0, ``response`` is empty and ``error`` is the status message.
    """

    time: float
    began: float
    origin: Origin
    request: bytes
    response: bytes
    code: int
    error: str


class StreamOpened(NamedTuple):
    """The start of a streaming RPC. The number ``stream`` is unique within the recording."""

    time: float
    stream: int
    origin: Origin


class StreamMessage(NamedTuple):
    """A request or a response on a stream."""

    time: float
    stream: int
    is_response: bool
    body: bytes


class StreamClosed(NamedTuple):
    """The end of a stream. A stream that is open when the recording ends has no such record."""

    time: float
    stream: int
    code: int
    error: str


class Undecoded(NamedTuple):
    """A note that the recording proxy forwarded traffic but could not record it.

    The note covers either one request or all further data on a connection.
    """

    time: float
    client: str
    reason: str


class Revision(NamedTuple):
    """All events of one revision, without ``prev_kv``. ``time`` is when the recorder received the events."""

    time: float
    revision: int
    events: Sequence[Event]


class Poll(NamedTuple):
    """The result of one poll, in which the recorder reads the cluster's leases, compact revision and auth revision.

    The recorder has to poll for these values, because a watch reports only changes to keys.

    Attributes:
        time: The time at which the poll ended.
        began: The time at which the poll started.
        revision: The cluster's revision before the other values were read.
        compacted: The revision of the latest compaction, or 0.
        auth_revision: The revision of the auth store, or 0 if the server does not report it.
        granted: Maps the ID of each new lease to the TTL with which the lease was granted. A lease is new if the
            previous poll did not find it. In the first poll, all leases are new.
        ended: The IDs of the leases that existed at the previous poll and no longer exist.
    """

    time: float
    began: float
    revision: int
    compacted: int
    auth_revision: int
    granted: dict[int, int]
    ended: list[int]


class FinalHash(NamedTuple):
    """The cluster's HashKV at the last recorded revision. ``compacted`` is 0 if there was no compaction."""

    time: float
    revision: int
    compacted: int
    hash: int


class End(NamedTuple):
    """The record that ends each file. Its ``time`` is copied from the preceding record.

    ``complete`` is true if the recording ended as the user requested, and false if a failure ended it early.
    """

    time: float
    complete: bool
    reason: str


CallRecord = UnaryCall | StreamOpened | StreamMessage | StreamClosed | Undecoded | End
ChangeRecord = Revision | Poll | FinalHash | End
