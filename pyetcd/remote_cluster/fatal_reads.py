"""Keep a read that may have crashed one member away from the other members.

A large response can exhaust a member's memory. etcd also exits when it reads a key that was deleted and put again at
the compacted revision. All members have the same data, so repeating such a read would cost the cluster its quorum.
A read is repeated if both causes are ruled out, because members also exit for reasons of their own.
"""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Callable, Mapping
from dataclasses import dataclass

import grpc

from pyetcd.grpc_client.endpoints import Endpoint
from pyetcd.grpc_client.sockets import is_local_failure, open_socket
from pyetcd.pb import rpc_pb2 as rpc

from .errors import ClusterUnavailable, MemberExited
from .streams import open_stream

EXIT_SECONDS = 0.1  # An exiting process can close its connections before it closes its port.
CONNECT_SECONDS = 1.0
PROBE_SECONDS = 7.0
NOT_INTERRUPTED = ("etcdserver: ", "failed to connect")
"""The beginnings of UNAVAILABLE errors for requests that were answered or never sent. gRPC has no code for them."""


DeletedKeys = Callable[[], list[bytes] | None]
"""Returns the keys that were deleted at the compact revision, or None if the cluster was never compacted."""


@dataclass
class _Interruption:
    since: float
    is_routine: bool  # The keys were readable a short time ago, so only the last compaction can have broken them.
    may_be_harmless: bool  # The response is small, and no evidence against the read has been found.


class FatalReads:
    """Remembers the reads that lost their connection. The class is thread-safe."""

    def __init__(self, addresses: Mapping[str, Endpoint]) -> None:
        self._addresses = addresses
        self._interrupted: dict[tuple[str, bytes, bytes], _Interruption] = {}  # by endpoint, key and range end
        self._last_listing: rpc.RangeRequest | None = None
        self._small: deque[rpc.RangeRequest] = deque(maxlen=8)  # Several threads can be reading.

    def expect_small(self, request: rpc.RangeRequest) -> None:
        """Declare that the response to a request that is about to be sent cannot exhaust a member's memory."""
        self._small.append(request)

    def record_success(self, request: rpc.RangeRequest) -> None:
        if request.keys_only and request.range_end:
            self._last_listing = request

    def record(self, endpoint: str, request: rpc.RangeRequest, error: grpc.RpcError) -> None:
        """Record that ``request`` has failed at ``endpoint``."""
        is_lost = error.code() is grpc.StatusCode.UNAVAILABLE and not str(error.details()).startswith(NOT_INTERRUPTED)
        if is_lost and not request.count_only and len(self._addresses) > 1:
            is_routine = not request.range_end or request == self._last_listing  # These are the identity checks.
            read = _Interruption(time.monotonic(), is_routine, is_routine or request in self._small.copy())
            earlier = self._interrupted.setdefault((endpoint, request.key, request.range_end), read)
            earlier.is_routine &= read.is_routine
            earlier.may_be_harmless &= read.may_be_harmless

    def check(self, request: rpc.RangeRequest, deleted_keys: DeletedKeys) -> None:
        """Raise MemberExited if a read of the same keys may have stopped a member that is still down.

        Raises ClusterUnavailable if that member cannot be probed now, and the errors of ``deleted_keys``.
        """
        for (failed, key, range_end), read in self._interrupted.copy().items():
            if request.count_only or not _repeats(request, key, range_end):
                continue
            time.sleep(max(0.0, read.since + EXIT_SECONDS - time.monotonic()))
            if _has_exited(failed, self._addresses[failed]) and not _is_harmless(read, key, range_end, deleted_keys):
                raise MemberExited(
                    f"the member at {failed} exited while it was reading from the key {key!r}. The read was not "
                    "repeated, because it could stop the other members too. Check that member's log, and restart the "
                    "member before you try again. If the member exited for another reason, you can restart this "
                    "pyetcd process instead"
                )
            self._interrupted.pop((failed, key, range_end), None)


def _is_harmless(read: _Interruption, key: bytes, range_end: bytes, deleted_keys: DeletedKeys) -> bool:
    if read.may_be_harmless and (deleted := deleted_keys()) is not None:
        is_hit = any(each == key or (key < each and (range_end == b"\0" or each < range_end)) for each in deleted)
        read.may_be_harmless = read.is_routine and not is_hit
    return read.may_be_harmless


def deleted_at_compaction(channel: grpc.Channel, metadata: list[tuple[str, str]]) -> list[bytes] | None:
    """Implement ``DeletedKeys`` with a count and a watch, neither of which a broken key affects."""
    count = rpc.RangeRequest(key=b"\0", revision=1, count_only=True).SerializeToString()
    try:
        channel.unary_unary("/etcdserverpb.KV/Range")(count, metadata=metadata, timeout=PROBE_SECONDS)
    except grpc.RpcError as error:
        if error.code() is not grpc.StatusCode.OUT_OF_RANGE:
            raise
        return _oldest_deletions(channel, metadata, 1)
    return None


def _oldest_deletions(channel: grpc.Channel, metadata: list[tuple[str, str]], revision: int) -> list[bytes]:
    create = rpc.WatchCreateRequest(key=b"\0", range_end=b"\0", start_revision=revision)
    request = rpc.WatchRequest(create_request=create).SerializeToString()
    call = open_stream(channel, "/etcdserverpb.Watch/Watch", [request], metadata, PROBE_SECONDS)
    try:
        for response in map(rpc.WatchResponse.FromString, call):
            if response.compact_revision > revision:
                return _oldest_deletions(channel, metadata, response.compact_revision)
            if response.events:
                deleted = (each.kv for each in response.events if each.type == each.DELETE)
                return [kv.key for kv in deleted if kv.mod_revision == revision]
    finally:
        call.cancel()
    raise ClusterUnavailable(f"the cluster closed a watch on revision {revision}; try again")


def _repeats(request: rpc.RangeRequest, key: bytes, range_end: bytes) -> bool:
    if not request.range_end:  # Identity checks need single keys, so an interrupted page does not rule them out.
        return not range_end and request.key == key
    starts_before_end = range_end == b"\0" or request.key < (range_end or key + b"\0")
    return starts_before_end and (request.range_end == b"\0" or key < request.range_end)


def _has_exited(endpoint: str, address: Endpoint) -> bool:
    try:
        open_socket(address, None, CONNECT_SECONDS).close()
    except OSError as error:
        if is_local_failure(error):
            raise ClusterUnavailable(
                f"cannot check whether a read has stopped the member at {endpoint}: {error}. The read was not "
                "repeated. Check this machine's DNS server, free memory, free ports and limit on open files"
            ) from error
        # A read cannot make a whole machine unreachable.
        return isinstance(error, (ConnectionError, FileNotFoundError))
    return False
