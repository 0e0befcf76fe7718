"""Sends response messages immediately if flow control allows, and otherwise buffers them.

Each event loop iteration sends a limited amount of buffered data, called a burst. If several RPCs have buffered data,
they share each burst in round-robin order.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import partial
from typing import Final

from pyetcd.transport.http2.frames import FRAME, MIN_MAX_FRAME, PREFIX, ErrorCode, header_frames
from pyetcd.transport.http2.grpc_framing import framed
from pyetcd.transport.http2.grpc_method import Code
from pyetcd.transport.http2.parsed_request_headers import CallPhase
from pyetcd.transport.http2.send_buffer import COMPRESSION_SLICE, LazyBody, Piece, SendBuffer
from pyetcd.transport.http2.send_state import Output, Stream

SLICE: Final = 64 * 1024
"""The bytes that a waiting call may send before the next call may send."""

SMALL_LAZY_BODY: Final = 512 * 1024
"""A lazily read response body below this size, in bytes, counts in full against the memory limit.

Such bodies are counted because many small bodies together can use a lot of memory.
"""

LOW_WATER: Final = 32 * 1024
"""``on_drain`` is called when a call's pending bytes fall below this."""

LARGEST_FRAME: Final = 64 * 1024
"""The maximum size of a DATA frame, even if the peer allows more. The limit keeps streams interleaved."""

MAX_PIECES: Final = 100
"""Output that consists of more than this many byte strings is joined before it is written."""


def send_headers(output: Output, call: Stream) -> None:
    call.headers_sent = True
    if call.phase is CallPhase.MESSAGE_COMPLETE:
        call.phase = CallPhase.GENERAL
    output.wrote = True
    output.put(header_frames(call.stream, call.request_headers.response_block, False))


def send_messages(output: Output, call: Stream, bodies: Sequence[bytes]) -> None:
    headers = call.request_headers
    total = sum(map(len, bodies))
    _count(output, call, len(bodies), total)
    if headers.compress:
        _send_compressed(output, call, bodies, total)
    elif len(bodies) == 1 and total > SLICE:
        send_data(output, call, PREFIX.pack(0, total))
        send_data(output, call, bodies[0])
    else:
        parts: list[bytes] = []
        for body in bodies:
            parts += (PREFIX.pack(0, len(body)), body)
        send_data(output, call, b"".join(parts))


def _count(output: Output, call: Stream, messages: int, size: int) -> None:
    """Add outgoing messages to the metrics, and send the response headers if they have not been sent yet.

    ``messages`` is the number of messages, and ``size`` is their total size in bytes.
    """
    call.request_headers.method.sent += messages
    output.traffic.sent += size
    if not call.headers_sent:
        send_headers(output, call)


def _send_compressed(output: Output, call: Stream, bodies: Sequence[bytes], total: int) -> None:
    send_buffer = call.send_buffer
    if total <= COMPRESSION_SLICE and (send_buffer is None or send_buffer.compressor is None):
        send_data(output, call, b"".join([framed(body, True) for body in bodies]))
        return
    send_buffer = call.send_buffer = send_buffer or SendBuffer()
    for body in bodies:
        send_buffer.get_compressor().add(body)
    _add_buffered(output, call, send_buffer, total)
    _enqueue(output, call)


def send_pieces(output: Output, call: Stream, pieces: Sequence[bytes]) -> None:
    """Send one message whose body is in memory as a list of byte strings."""
    size = sum(map(len, pieces))
    if call.request_headers.compress or size <= SLICE:
        send_messages(output, call, (b"".join(pieces),))
        return
    _count(output, call, 1, size)
    send_data(output, call, PREFIX.pack(0, size))
    for piece in pieces:
        send_data(output, call, piece)


def send_data(output: Output, call: Stream, data: bytes) -> None:
    """Send ``data`` as part of the response body.

    The data is sent immediately if it fits in one frame, flow control allows it, and no earlier data is waiting.
    Otherwise, the data is buffered.
    """
    size = len(data)
    send_buffer = call.send_buffer
    if (
        not send_buffer
        and size <= MIN_MAX_FRAME
        and size <= output.room
        and size <= output.initial_window + call.credit
    ):
        output.room -= size
        call.credit -= size
        output.data_frames += 1
        output.wrote = True
        output.put(FRAME.pack(size << 8, 0, call.stream) + data)
        return
    if send_buffer is None:
        send_buffer = call.send_buffer = SendBuffer()
    send_buffer.chunks.append(data)
    _add_buffered(output, call, send_buffer, size)
    _enqueue(output, call)


def send_lazily(output: Output, call: Stream, size: int, pieces: Iterator[bytes]) -> None:
    """Send one message of ``size`` bytes, whose body is read lazily from the iterator ``pieces``."""
    _count(output, call, 1, size)
    if call.request_headers.compress:
        call.send_buffer = call.send_buffer or SendBuffer()
        call.send_buffer.get_compressor().add_lazily(pieces)
        _enqueue(output, call)
        return
    send_data(output, call, PREFIX.pack(0, size))
    if not size:
        return
    send_buffer = call.send_buffer or SendBuffer()
    call.send_buffer = send_buffer
    send_buffer.chunks.append(LazyBody(size, pieces))
    call.pending += size
    if size < SMALL_LAZY_BODY:
        send_buffer.buffered += size
        output.buffered += size
    _enqueue(output, call)


def _add_buffered(output: Output, call: Stream, send_buffer: SendBuffer, size: int) -> None:
    call.pending += size
    send_buffer.buffered += size
    output.buffered += size


def _enqueue(output: Output, call: Stream) -> None:
    output.waiting[call] = None
    if output.must_notify and output.room > 0:
        output.notify()


def take_output(output: Output) -> bytes | list[Piece]:
    """Remove and return the data for the next socket write.

    The data consists of the queued frames, plus as much buffered response data as one write may carry. The result is
    either one byte string or a list of buffers to write in order.
    """
    large = bool(output.waiting)
    if large:
        _pump(output)
    frames = output.frames
    output.frames = []
    if output.acks and frames:
        frames.insert(0, output.acks)
        output.acks = b""
    output.new_burst()
    output.must_notify = not (output.waiting and output.room)
    # Returning a list avoids joining large data. For each join, the kernel would have to allocate and zero several
    # hundred kilobytes, which costs more than sending the data.
    return frames if large and len(frames) <= MAX_PIECES else b"".join(frames)


def _pump(output: Output) -> None:
    """Send the buffered response data of the calls in ``output.waiting``, in round-robin order.

    Sending stops when no data is left, when flow control allows no more data, or when the size limit for one socket
    write (BURST) is reached. The function compresses at most COMPRESSION_SLICE bytes each time it runs, so that it does
    not block the event loop.
    """
    waiting = output.waiting
    moved, compressed = True, False
    while output.room > 0 and waiting and moved:
        moved = False
        for call in tuple(waiting):
            if output.room <= 0:
                return
            if call not in waiting:  # one call's callback may end another call
                continue
            send_buffer = call.send_buffer
            assert send_buffer is not None
            if send_buffer.pause is not None:
                del waiting[call]
                continue
            if send_buffer.compressor is None or send_buffer.chunks:
                _push(output, call, send_buffer)
            elif compressed:
                continue
            else:
                compressed = True
                _compress(output, call, send_buffer)
            _park_if_paused(output, call, send_buffer)
            moved = True


def _park_if_paused(output: Output, call: Stream, send_buffer: SendBuffer) -> None:
    if send_buffer.pause is not None:
        output.waiting.pop(call, None)
        send_buffer.pause.when_ready(partial(_resume, output, call))


def _resume(output: Output, call: Stream) -> None:
    if call.send_buffer is not None:  # Otherwise, the stream was reset.
        call.send_buffer.pause = None
        _enqueue(output, call)


def _push(output: Output, call: Stream, send_buffer: SendBuffer) -> None:
    """Send up to SLICE bytes of the buffered response data of one RPC (``call``).

    If data remains, the function moves the RPC to the end of the queue ``output.waiting``, so that other RPCs can send
    first. If flow control blocks the RPC, the function moves the RPC to ``output.stalled`` instead.
    """
    limit = min(SLICE, output.room, output.initial_window + call.credit)
    if send_buffer and limit <= 0:
        del output.waiting[call]
        output.stalled[call] = None
        return
    before = call.pending
    try:
        _push_frames(output, call, send_buffer, limit)
    except Exception as problem:
        output.reset(call, ErrorCode.INTERNAL_ERROR)
        output.on_error(problem)
        return
    output.waiting.pop(call, None)
    if send_buffer:
        output.waiting[call] = None
    elif send_buffer.trailers is not None:
        output.close(call, send_buffer.trailers)
    _notify_drained(output, call, before)


def _push_frames(output: Output, call: Stream, send_buffer: SendBuffer, limit: int) -> None:
    largest = min(output.max_frame, LARGEST_FRAME)
    while send_buffer and limit > 0:
        parts = send_buffer.take(min(limit, largest))
        size = sum(map(len, parts))
        if not size:
            break
        output.frames += (FRAME.pack(size << 8, 0, call.stream), *parts)
        output.data_frames += 1
        limit -= size
        output.room -= size
        call.credit -= size
        call.pending -= size
        held = min(size, send_buffer.buffered)
        send_buffer.buffered -= held
        output.buffered -= held
    output.wrote = True


def _compress(output: Output, call: Stream, send_buffer: SendBuffer) -> None:
    """Compress up to COMPRESSION_SLICE bytes of an RPC's response.

    The RPC then moves to the end of the queue ``output.waiting``, so that other RPCs can send their responses.
    """
    before = call.pending
    try:
        more = send_buffer.compress()
    except Exception as problem:
        output.reset(call, ErrorCode.INTERNAL_ERROR)
        output.on_error(problem)
        return
    _add_buffered(output, call, send_buffer, more)
    del output.waiting[call]
    output.waiting[call] = None
    _notify_drained(output, call, before)


def _notify_drained(output: Output, call: Stream, before: int) -> None:
    """Run the call's ``on_drain`` callback if its buffered data has just fallen below LOW_WATER bytes.

    ``before`` is the previous number of buffered bytes. If the callback raises an exception, fail the call so that the
    client does not hang.
    """
    if call.pending < LOW_WATER <= before and call.on_drain is not None and call.open:
        try:
            call.on_drain()
        except Exception as problem:
            call.abandon(Code.INTERNAL, "internal error")
            output.on_error(problem)
