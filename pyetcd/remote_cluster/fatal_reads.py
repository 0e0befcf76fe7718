"""Keep a read that may have crashed one member away from the other members.

A large response can exhaust a member's memory. etcd also exits when it reads a key that was deleted and put again at
the compacted revision. All members have the same data, so repeating such a read would cost the cluster its quorum.
"""

from __future__ import annotations

import time
from collections.abc import Mapping

import grpc

from pyetcd.grpc_client.endpoints import Endpoint
from pyetcd.grpc_client.sockets import is_local_failure, open_socket
from pyetcd.pb import rpc_pb2 as rpc

from .errors import ClusterUnavailable, MemberExited

EXIT_SECONDS = 0.1  # An exiting process can close its connections before it closes its port.
CONNECT_SECONDS = 1.0
NOT_INTERRUPTED = ("etcdserver: ", "failed to connect")
"""The beginnings of UNAVAILABLE errors for requests that were answered or never sent. gRPC has no code for them."""


class FatalReads:
    """Remembers the reads that lost their connection. The class is thread-safe."""

    def __init__(self, addresses: Mapping[str, Endpoint]) -> None:
        self._addresses = addresses
        self._interrupted: dict[tuple[str, bytes, bytes], float] = {}  # by endpoint, key and range end

    def record(self, endpoint: str, request: rpc.RangeRequest, error: grpc.RpcError) -> None:
        """Record that ``request`` has failed at ``endpoint``."""
        is_lost = error.code() is grpc.StatusCode.UNAVAILABLE and not str(error.details()).startswith(NOT_INTERRUPTED)
        if is_lost and not request.count_only and len(self._addresses) > 1:
            self._interrupted[endpoint, request.key, request.range_end] = time.monotonic()

    def check(self, request: rpc.RangeRequest) -> None:
        """Raise MemberExited if a member exited during a read of the same keys, and is still down.

        Raises ClusterUnavailable if that member cannot be probed now.
        """
        for (failed, key, range_end), since in self._interrupted.copy().items():
            if request.count_only or not _repeats(request, key, range_end):
                continue
            time.sleep(max(0.0, since + EXIT_SECONDS - time.monotonic()))
            if _has_exited(failed, self._addresses[failed]):
                raise MemberExited(
                    f"the member at {failed} exited while it was reading from the key {key!r}. The read was not "
                    "repeated, because it could stop the other members too. Check that member's log, and restart the "
                    "member before you try again"
                )
            self._interrupted.pop((failed, key, range_end), None)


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
