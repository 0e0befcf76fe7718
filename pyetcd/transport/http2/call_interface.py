"""The interface that a handler uses for an RPC, whether it arrived over HTTP/2 or through the JSON gateway.

GrpcCall and GatewayCall are the two implementations.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Final, Protocol

from pyetcd.transport.http2.grpc_method import Inbound, Metadata, Method

BACKLOG_BYTES: Final = 16 * 1024 * 1024
"""The number of buffered bytes above which a connection counts as backlogged.

Handlers then postpone their responses, or send them lazily instead of copying the data.
"""


class CallEndHook(Protocol):
    """A hook that the transport notifies when a gRPC call ends. Request logs, metrics and traces use this hook.

    ObservedCall in call_observer.py implements this interface.

    Attributes:
        count: The number of keys that a Range call found, or -1 if the number is unknown.
    """

    count: int

    def ended(self, code: int, size: int = -1, body: bytes | None = None) -> None:
        """Report the end of the call, with the gRPC status ``code``.

        ``size`` is the size of the response in bytes, or -1 if there is no response. ``body`` is the encoded response,
        or None if the response is not available as one byte string.
        """


class Call(Protocol):
    """The interface through which a handler responds to an RPC. GrpcCall and GatewayCall implement this interface.

    After the call has ended, the attribute ``open`` is False and the methods do nothing.
    """

    # This class is a Protocol so that handlers compiled with mypyc accept test doubles that are not subclasses.
    #
    # A subclass must repeat the type annotations of the attributes. Otherwise, mypy infers each type from the first
    # assigned value, which is often None.
    __slots__ = ("deadline", "inbound", "observed", "on_cancel", "on_drain", "open")

    deadline: float | None
    """The deadline in loop time."""
    open: bool
    """True while the handler may still respond. It becomes False when the call ends or the client disconnects."""
    inbound: Inbound | None
    """Receives the request messages of a stream."""
    on_cancel: Callable[[], None] | None
    """Called once when the call is canceled."""
    on_drain: Callable[[], None] | None
    """Called when ``pending`` has fallen to a low level."""
    observed: CallEndHook | None

    @property
    def metadata(self) -> Metadata:
        raise NotImplementedError

    @property
    def method(self) -> Method:
        raise NotImplementedError

    @property
    def peer(self) -> str:
        """The client's address as ``host:port``."""
        raise NotImplementedError

    @property
    def pending(self) -> int:
        """The number of response bytes that are buffered because flow control or a full socket blocks them."""
        raise NotImplementedError

    @property
    def backlogged(self) -> bool:
        """True while all RPCs on this RPC's connection together have more than BACKLOG_BYTES of unsent data."""
        raise NotImplementedError

    def reply(self, body: bytes) -> None:
        """Respond to a unary call with headers, one message and OK trailers."""
        raise NotImplementedError

    def reply_lazily(self, size: int, pieces: Iterator[bytes]) -> None:
        """Respond with a large message that is the concatenation of the byte strings from the iterator ``pieces``.

        The iterator is consumed as the client reads the response, and must yield ``size`` bytes in total. If the
        iterator ends early or raises an exception, the call is aborted.
        """
        raise NotImplementedError

    def send(self, body: bytes) -> None:
        """Send one message of a stream. The response headers are sent first if they have not been sent yet."""
        raise NotImplementedError

    def send_many(self, bodies: list[bytes]) -> None:
        """Send several messages of a stream, combining them into fewer frames where possible."""
        raise NotImplementedError

    def send_lazily(self, size: int, pieces: Iterator[bytes]) -> None:
        """Send one message of a stream. The iterator is consumed as in ``reply_lazily``."""
        raise NotImplementedError

    def send_pieces(self, pieces: list[bytes]) -> None:
        """Send one message of a stream. The message is the concatenation of the byte strings in ``pieces``.

        Use this method for a message that is so large that joining the byte strings would block the event loop.
        """
        raise NotImplementedError

    def send_headers(self) -> None:
        """Send only the response headers, for a call that has no message to send yet."""
        raise NotImplementedError

    def finish(self) -> None:
        """End the call with status OK, after any pending data."""
        raise NotImplementedError

    def fail(self, code: int, text: str) -> None:
        """End the call with the gRPC status ``code`` and the message ``text``."""
        raise NotImplementedError

    def abandon(self, code: int, text: str) -> None:
        """Abort the RPC from outside its handler, and cancel the handler.

        The client receives the gRPC status ``code`` and the message ``text``.
        """
        raise NotImplementedError
