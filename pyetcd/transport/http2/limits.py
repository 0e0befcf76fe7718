"""Per-connection limits, and rate limits against frame floods.

Some frames make the server work or respond, but do not help any request make progress:

- RST_STREAM, SETTINGS and PRIORITY frames
- empty DATA frames
- WINDOW_UPDATE frames with a tiny increment
- frames on closed streams

Token buckets limit the rate of these frames. If a bucket is empty, the connection is closed with the error
ENHANCE_YOUR_CALM (RFC 9113 §10.5).

Each connection has one bucket for stream resets and one bucket for the other frames, which this module calls control
frames. Both buckets refill over time. A busy client legitimately sends more control frames, so the bucket for control
frames also gains tokens with each request and each response DATA frame.

PING frames are limited separately, by gRPC-Go's policy (docs/protocol/grpc.md#keep-alive-pings).
"""

from __future__ import annotations

from dataclasses import dataclass
from math import inf
from typing import Final

from pyetcd.transport.http2.frames import ErrorCode, HTTP2ConnectionError

UNLIMITED_STREAMS: Final = 0xFFFF_FFFF
LARGEST_HEADER_LIST: Final = 16 * 1024 * 1024
"""gRPC-Go's default limit on the size of a header list. gRPC-Go does not advertise this limit."""

RESETS: Final = (20_000, 2_000.0)
"""The limit on streams that a client resets right after opening them, as (burst, rate per second).

Only such resets can bypass --max-concurrent-streams, as in the rapid reset attack (CVE-2023-44487). Resets of
long-lived streams are free, because those streams counted against the limit. Examples are a client that closes 50,000
watches, or that cancels as many calls during a disk stall.
"""

LONG_LIVED_SECONDS: Final = 0.1
"""Seconds after which an open stream counts as long-lived."""

CONTROL: Final = (10_000, 1_000.0)
"""The limit on other frames that make no progress, as (burst, rate per second)."""

TOKENS_PER_WORK: Final = 4
"""The number of rate limit tokens that a client gains for each request and for each DATA frame that it is sent.

A client may send two tiny WINDOW_UPDATE frames per DATA frame.
"""

TINY_WINDOW: Final = 1_024
"""A WINDOW_UPDATE with an increment below this many bytes costs one rate limit token.

Larger updates are free, because their number is limited by the data that they acknowledge.
"""

RESUMES_PER_TOKEN: Final = 16
"""A SETTINGS frame that enlarges the stream windows costs one rate limit token per this many calls that it resumes."""
MAX_RESUME_COST: Final = 1_000
"""The maximum tokens that a SETTINGS frame costs for resuming calls."""

MAX_UNSENT_FRAMES: Final = 10_000
"""The maximum number of frames that may wait while the transport is full."""

MAX_STRIKES: Final = 2
"""The number of early PINGs that are tolerated. One more closes the connection."""
IDLE_PING_INTERVAL: Final = 7200.0
"""The minimum seconds between PINGs from a client that has no call in flight."""

ACK_DELAY: Final = 0.1
"""Seconds for which a PING acknowledgment may wait, so that it shares a write with a response.

Go's client sends a PING with nearly every request to measure the bandwidth. The delay does not affect keepalive PINGs,
whose timeouts are several seconds.
"""


@dataclass(frozen=True, slots=True)
class ConnectionSettings:
    """The limits of each connection (docs/protocol/grpc.md#limits).

    Sizes are in bytes, and times are in seconds. The defaults match the client port of etcd 3.7.
    """

    max_receive: int = 2 * 1024 * 1024
    """The maximum size of a request message. It is checked against the prefix, before the body arrives."""

    max_concurrent_streams: int = UNLIMITED_STREAMS
    """--max-concurrent-streams. As in gRPC-Go, the value is advertised only if it is not unlimited."""

    stream_window: int = 1024 * 1024
    """Receive window of a stream (SETTINGS_INITIAL_WINDOW_SIZE)."""

    connection_window: int = 8 * 1024 * 1024
    """Receive window of the connection."""

    max_header_list: int = LARGEST_HEADER_LIST
    """The maximum size of a decoded header list. A call with a larger list is reset.

    Each field counts as the size of its name and its value, plus 32 (RFC 9113 §10.5.1).
    """

    max_buffered: int = 1 << 30
    """The limit on request and response bytes that one connection may buffer.

    It protects against a client that does not read or does not finish its messages. New calls are refused above the
    limit, and the connection is closed above twice the limit. etcd has no such limit, so the default allows for
    legitimate use such as hundreds of concurrent large reads or a 2 GiB response.
    """

    ping_min_time: float = 5.0
    """--grpc-keepalive-min-time: each PING that a client sends sooner than this counts as a strike (MAX_STRIKES)."""

    ping_without_stream: bool = False

    ping_idle: float = 7200.0
    """--grpc-keepalive-interval: the server pings a connection that has been idle for this long."""

    ping_timeout: float = 20.0
    """--grpc-keepalive-timeout: the server closes the connection if nothing arrives this long after its ping."""

    preface_timeout: float = 120.0
    """The maximum time from the first byte to the client's SETTINGS frame (gRPC-Go's ConnectionTimeout)."""


class TokenBucket:
    """A token bucket that limits the rate of frames, using the connection's clock."""

    __slots__ = ("_burst", "_filled_at", "_rate", "_tokens", "_worked", "name")

    def __init__(self, name: str, limit: tuple[int, float], now: float) -> None:
        self.name = name
        self._burst, self._rate = limit
        self._tokens = float(self._burst)
        self._filled_at = now
        self._worked = 0

    def spend(self, now: float, work: int = 0, cost: int = 1) -> None:
        """Take ``cost`` tokens from the bucket. Raises HTTP2ConnectionError if not enough tokens are left.

        ``work`` is the number of requests received plus the number of DATA frames sent on the connection so far. The
        bucket refills over time. It also refills as ``work`` increases, so a busy client may send more frames.
        """
        self._tokens -= cost
        if self._tokens >= 0:
            return
        earned = (now - self._filled_at) * self._rate + (work - self._worked) * TOKENS_PER_WORK
        self._tokens = min(self._burst, self._tokens + earned)
        self._filled_at = now
        self._worked = work
        if self._tokens < 0:
            raise HTTP2ConnectionError(ErrorCode.ENHANCE_YOUR_CALM, f"too many {self.name}")


class PingPolicy:
    """Limits the rate of a client's PING frames by counting the PINGs that arrive too early.

    Whenever the server sends data or headers on a stream, the count is reset and the next PING is always allowed.
    """

    __slots__ = ("_last", "_min_time", "_strikes", "_without_stream")

    def __init__(self, settings: ConnectionSettings) -> None:
        self._min_time = settings.ping_min_time
        self._without_stream = settings.ping_without_stream
        self._last = -inf
        self._strikes = 0

    def allows(self, now: float, streams: int, wrote: bool) -> bool:
        """Count a PING, and return False if the client has sent too many PINGs.

        ``streams`` is the number of calls in flight. ``wrote`` is true if the server has sent headers or data since the
        last PING.
        """
        last, self._last = self._last, now
        if wrote:
            self._strikes = 0
            return True
        idle = streams == 0 and not self._without_stream
        if last + (IDLE_PING_INTERVAL if idle else self._min_time) > now:
            self._strikes += 1
        return self._strikes <= MAX_STRIKES
