"""An in-process watcher, which receives the same responses as a client on a Watch stream."""

from __future__ import annotations

from collections.abc import Callable, Iterator

from pyetcd.base.event_loop_interface import abort_on_error
from pyetcd.member.member import Member
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.state.watch.stream import WatchStream
from pyetcd.transport.http2.call_interface import Call


class InternalWatch:
    """A watcher that runs inside the server on behalf of a gRPC request.

    Args:
        call: The gRPC request. If the watch fails, this request also fails.
        deliver: A callback that receives each watch response with events. It also receives the cancel response if a
            compaction cancels the watcher. The callback runs in its own event loop iteration, so it may read keys,
            propose writes and start other watchers.
        is_paced: Whether to pause while the send buffer of ``call`` is full. Set this option if ``deliver`` sends the
            events to the client, which may be slow.
    """

    __slots__ = ("_call", "_deliver", "_inbox", "_is_paced", "_member", "_open", "_stream")

    def __init__(
        self,
        member: Member,
        call: Call,
        key: bytes,
        end: bytes,
        start: int,
        deliver: Callable[[rpc.WatchResponse], object],
        *,
        is_paced: bool = False,
    ) -> None:
        self._member = member
        self._deliver = deliver
        self._call = call
        self._is_paced = is_paced
        self._inbox: list[bytes] = []
        self._open = True
        self._stream = WatchStream(member.hub, self)
        self._stream.create(key, end, start)

    def close(self) -> None:
        """Stop delivering responses."""
        if self._open:
            self._open = False
            self._stream.close()

    def drained(self) -> None:
        """Resume delivering events. Call this method when the send buffer of the gRPC call has room again."""
        self._stream.drained()

    # -- the sink of a watch stream ------------------------------------------------------------------------------

    @property
    def pending(self) -> int:
        return self._call.pending if self._is_paced else 0

    @property
    def backlogged(self) -> bool:
        return self._is_paced and self._call.backlogged

    def send(self, body: bytes) -> None:
        self.send_many([body])

    def send_many(self, bodies: list[bytes]) -> None:
        if not self._inbox:
            self._member.soon(abort_on_error(self._call, self._deliver_inbox))
        self._inbox += bodies

    def send_lazily(self, size: int, pieces: Iterator[bytes]) -> None:
        self.send(b"".join(pieces))

    def send_pieces(self, pieces: list[bytes]) -> None:
        self.send(b"".join(pieces))

    def abandon(self, code: int, text: str) -> None:
        self._call.abandon(code, text)

    def _deliver_inbox(self) -> None:
        bodies, self._inbox = self._inbox, []
        for body in bodies:
            response = rpc.WatchResponse.FromString(body)
            if self._open and (response.events or response.canceled):
                self._deliver(response)
