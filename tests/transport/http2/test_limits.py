"""Exceeding a limit fails only the request. Only abusive behavior closes the connection (test_attacks.py)."""

from __future__ import annotations

from collections.abc import Callable

import hpack
import pytest
from hypothesis import given
from hypothesis import strategies as st

from pyetcd.pb.varint import varint
from pyetcd.transport.http2 import frames as f
from pyetcd.transport.http2 import header_assembly
from pyetcd.transport.http2.header_assembly import BlockAssembly
from pyetcd.transport.http2.headers import HeaderDecoder
from pyetcd.transport.http2.limits import CONTROL, LARGEST_HEADER_LIST, LONG_LIVED_SECONDS, RESETS, ConnectionSettings
from tests.transport.http2.peer import ECHO, UNARY, WAIT, Raw, headers, message

BODY = message(b"hello")


def opener(raw: Raw, path: bytes) -> Callable[[int], bytes]:
    """Return a function that builds requests that stay open. All requests use the same header block."""
    raw.encoder.encode(headers(path))
    block = raw.encoder.encode(headers(path))
    raw.connection.state.header_cache.decoder.decode(hpack.Encoder().encode(headers(path)))
    return lambda stream: f.header_frames(stream, block, False) + f.frame(f.DATA, 0, stream, BODY)


@pytest.mark.parametrize("path", [WAIT, ECHO])
def test_connection_stays_open_when_the_client_resets_many_long_lived_streams_at_once(path: bytes) -> None:
    """This happens when an application closes its watches, or cancels requests because the disk has stalled."""
    raw = Raw()
    raw.feed(f.window_frame(0, 1 << 24))
    opened = opener(raw, path)
    streams = range(1, 3 * RESETS[0], 2)
    raw.connection.receive(b"".join(map(opened, streams)), raw.now)
    raw.now += 2 * LONG_LIVED_SECONDS
    raw.connection.take_output()
    raw.feed(*(f.reset_frame(stream, f.ErrorCode.CANCEL) for stream in streams))
    assert raw.goaway() is None and not raw.connection.state.streams
    raw.feed(raw.call(streams[-1] + 2, b"still here"))
    assert raw.answers(streams[-1] + 2)[1] == ("data", message(b"still here"))


def test_streams_that_are_reset_shortly_after_opening_count_toward_the_rapid_reset_limit() -> None:
    raw = Raw()
    opened = opener(raw, WAIT)
    stream = 1
    while not raw.connection.state.closing and stream < 3 * RESETS[0]:
        raw.now += 1e-6
        raw.connection.receive(opened(stream), raw.now)
        raw.connection.receive(f.reset_frame(stream, f.ErrorCode.CANCEL), raw.now)
        stream += 2
    raw.take()
    assert raw.goaway() == (f.ErrorCode.ENHANCE_YOUR_CALM, b"too many resets")


def literal(name: bytes, value: bytes, size: int, huffman: bool) -> bytes:
    """Encode a header field that is not added to the dynamic table."""
    length = 0x80 if huffman else 0
    return b"\x00%c%b%c" % (len(name), name, length | 0x7F) + varint(size - 0x7F) + value


@pytest.mark.parametrize("size", [80_000, 1_600_000])
def test_large_plain_and_huffman_coded_headers_are_accepted(size: int) -> None:
    """The Huffman code of eight "0" characters is forty zero bits."""
    raw = Raw()
    plain, coded = b"0" * size, bytes(size * 5 // 8)
    for stream, value in ((1, plain), (3, coded)):
        field = literal(b"authorization", value, len(value), value is coded)
        block = raw.encoder.encode(headers(WAIT)) + field
        raw.feed(f.header_frames(stream, block, False), f.frame(f.DATA, f.END_STREAM, stream, BODY))
    assert [call.metadata.get(b"authorization") for call in raw.router.waiting] == [plain, plain]


def test_headers_over_16_mib_reset_only_their_stream() -> None:
    """gRPC-Go has the same limit, and also does not advertise the limit in its SETTINGS."""
    raw = Raw(greet=False)
    raw.feed(f.PREFACE + f.settings_frame({}))
    assert f.MAX_HEADER_LIST_SIZE not in dict(f.SETTING.iter_unpack(raw.sent[0][3]))
    for stream, size in ((1, LARGEST_HEADER_LIST - 1000), (3, LARGEST_HEADER_LIST)):
        block = raw.encoder.encode(headers(UNARY, (b"x-large", b"v" * size)), huffman=False)
        raw.feed(f.header_frames(stream, block, False), f.frame(f.DATA, f.END_STREAM, stream, BODY))
    assert raw.answers(1)[1] == ("data", BODY)
    assert raw.answers(3) == [("reset", f.ErrorCode.FRAME_SIZE_ERROR)]
    raw.feed(raw.call(5, b"still here"))
    assert raw.answers(5)[1] == ("data", message(b"still here"))


def test_calls_with_large_headers_are_refused_at_the_memory_limit() -> None:
    raw = Raw(ConnectionSettings(max_buffered=1_000_000))
    large = headers(WAIT, (b"x-large", b"v" * 300_000))
    for stream in (1, 3, 5, 7):
        block = hpack.Encoder().encode(large, huffman=False)
        raw.feed(f.header_frames(stream, block, False), f.frame(f.DATA, f.END_STREAM, stream, BODY))
    assert [len(raw.answers(stream)) for stream in (1, 3, 5)] == [0, 0, 0]
    assert raw.answers(7) == [("reset", f.ErrorCode.REFUSED_STREAM)]
    for call in raw.router.waiting:
        call.reply(b"")
    raw.feed(f.header_frames(9, hpack.Encoder().encode(large, huffman=False), False), f.frame(f.DATA, 1, 9, BODY))
    assert raw.answers(9) == []


def test_connection_stays_open_if_the_client_repeatedly_exceeds_the_stream_limit() -> None:
    """The client may not have read the SETTINGS or its responses yet."""
    raw = Raw(ConnectionSettings(max_concurrent_streams=1))
    raw.feed(raw.call(1, fields=headers(WAIT)))
    opened = opener(raw, WAIT)
    raw.connection.receive(b"".join(map(opened, range(3, 3 * CONTROL[0], 2))), 0.0)
    assert not raw.connection.state.closing


names = st.sampled_from([b"x-a", b"x-long-name", b"x-" + b"n" * 50])
values = st.binary(max_size=9) | st.sampled_from([b"v" * 20, b"\xff" * 200, b"w" * 900])


@given(
    st.lists(st.tuples(names, values), max_size=8),
    st.booleans(),
    st.lists(st.integers(0, 300), min_size=1, max_size=40),
)
def test_header_block_decodes_identically_when_split_at_any_offsets(
    fields: list[tuple[bytes, bytes]], huffman: bool, cuts: list[int]
) -> None:
    block = hpack.Encoder().encode(fields, huffman=huffman)
    pieces, at = [], 0
    for size in cuts:
        pieces.append(block[at : at + size])
        at += size
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(header_assembly, "LONG", 500)
        assembled = BlockAssembly(1, 0, pieces[0], 1 << 20, False)
        for piece in pieces[1:]:
            assert assembled.add(1, 0, piece) is None
        whole = assembled.add(1, f.END_HEADERS, block[at:])
    assert whole is not None
    assert HeaderDecoder().decode(whole) == tuple(fields)
