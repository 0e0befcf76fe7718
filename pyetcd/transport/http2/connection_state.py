"""The mutable state of one HTTP/2 connection."""

from __future__ import annotations

from collections.abc import Callable
from math import inf
from typing import Final

from pyetcd.transport.http2.frames import MAX_WINDOW
from pyetcd.transport.http2.header_assembly import BlockAssembly
from pyetcd.transport.http2.header_cache import HeaderCache
from pyetcd.transport.http2.limits import (
    CONTROL,
    LONG_LIVED_SECONDS,
    RESETS,
    ConnectionSettings,
    PingPolicy,
    TokenBucket,
)
from pyetcd.transport.http2.method_lookup import RequestResolver
from pyetcd.transport.http2.send_state import Output, Stream

NEVER: Final = inf


class ConnectionState:
    """The state of an HTTP/2 connection, which the frame handlers and the timers share.

    The attribute ``output`` holds the state of the sending side. These invariants hold after each frame is handled:

    - ``streams`` contains exactly the open and half-closed streams.
    - Any other stream ID up to ``last_stream`` was reset by the server, skipped by the client, or closed. Reset IDs are
      tracked in ``output.recently_reset``, and skipped IDs in ``skipped``.
    - While a header block is incomplete, ``assembly`` is set and only CONTINUATION frames may arrive.
    - The remaining receive window, ``window``, is between 50% and 100% of its configured size.
    - ``wake_at``, the time at which the timers run next, is no later than the earliest deadline. There are deadlines
      for the client's preface, the graceful stop, the keepalive ping, any pending PING acknowledgments, and each call.
    - While a graceful stop waits for the last calls, ``draining`` and ``refusing`` are set, and new streams are
      refused.
    - Once ``closing`` is set, no stream remains and no more frames are read.
    """

    # Storing this many attributes in a dict would add 0.1 µs to each RPC.
    __slots__ = (
        "acks_due",
        "aging_at",
        "assembly",
        "closing",
        "complete_calls",
        "control",
        "drain_at",
        "draining",
        "has_preface",
        "header_cache",
        "large_headers",
        "last_long_lived",
        "last_read",
        "last_stream",
        "lengths",
        "max_streams",
        "next_long_lived",
        "now",
        "on_error",
        "output",
        "ping_at",
        "pinged",
        "pings",
        "preface_at",
        "refusing",
        "resets",
        "resolver",
        "rest",
        "settings",
        "silent_since",
        "skipped",
        "streams",
        "wake_at",
        "window",
    )  # fmt: skip

    def __init__(
        self,
        settings: ConnectionSettings,
        resolver: RequestResolver,
        now: float,
        output: Output,
        on_error: Callable[[Exception], None],
    ) -> None:
        self.settings = settings
        self.resolver = resolver
        self.output = output
        self.on_error = on_error

        # input
        self.rest = b""
        """The beginning of a frame whose end has not arrived."""
        self.has_preface = False
        """True once the client's connection preface has arrived."""
        self.window = settings.connection_window
        """Bytes of DATA the client may send before it gets a WINDOW_UPDATE."""
        self.assembly: BlockAssembly | None = None
        self.header_cache = HeaderCache(resolver)

        # streams
        self.streams: dict[int, Stream] = output.streams
        self.last_stream = -1
        """The highest stream ID that the client has opened, or -1 before the first stream."""
        self.skipped: list[range] = []
        self.complete_calls: list[Stream] = []
        """The calls to start or reject once the current buffer has been parsed."""
        self.lengths: dict[int, int] = {}
        """The remaining bytes of each stream's content-length."""
        self.large_headers: dict[int, int] = {}
        """The header size of each stream that has very large headers."""

        # limits
        self.refusing = False
        """Whether new calls need a limit check, because of too many streams, too much buffered data, or draining."""
        self.max_streams = min(settings.max_concurrent_streams, MAX_WINDOW)
        self.last_long_lived = self.next_long_lived = -1
        """Open streams with an ID up to ``last_long_lived`` are long-lived (limits.LONG_LIVED_SECONDS).

        Streams with an ID up to ``next_long_lived`` become long-lived at the time ``aging_at``.
        """
        self.aging_at = now + LONG_LIVED_SECONDS
        self.resets = TokenBucket("resets", RESETS, now)
        self.control = TokenBucket("frames", CONTROL, now)
        self.pings = PingPolicy(settings)

        # time
        self.now = self.last_read = self.silent_since = now
        """Times on the caller's clock. ``silent_since`` is the value of ``last_read`` at the last keepalive check."""
        self.pinged = False
        """True if the server has sent a PING and has received nothing since."""
        self.ping_at = now + settings.ping_idle
        """The time at which to ping an idle client or, once ``pinged`` is set, to disconnect it."""
        self.preface_at = now + settings.preface_timeout
        """The deadline for the client's preface, or NEVER once the preface has arrived."""
        self.drain_at = NEVER
        """The time at which a graceful stop continues without the client's acknowledgment, or NEVER."""
        self.acks_due = NEVER
        """The latest time at which pending PING acknowledgments are sent."""
        self.wake_at = min(self.preface_at, self.ping_at)
        """The time at which ``connection_timers.tick`` is due."""

        # termination
        self.draining = False
        """The last GOAWAY of a graceful stop has been sent, and only in-flight calls continue."""
        self.closing = False
