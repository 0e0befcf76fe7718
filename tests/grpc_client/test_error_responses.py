"""The three users of the HTTP/2 connection pass one table of responses. grpcio runs the table too, as the reference."""

import socket
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress

import grpc
import pytest
from hpack import Encoder
from pyetcd.compat.replay.server_under_test.calls import ReplayConnection

from pyetcd.grpc_client.batched_stream import BatchedStream
from pyetcd.grpc_client.endpoints import Endpoint
from pyetcd.grpc_client.pipelined_calls import CallAbandoned, PipelinedCalls
from pyetcd.grpc_client.response_parser import CallEnded, CallRefused
from pyetcd.transport.http2 import frames

PATH = "/test/Call"
TIMEOUT = 60


def headers(fields, end=True, max_frame=frames.MIN_MAX_FRAME):
    return frames.header_frames(1, Encoder().encode([(*field, True) for field in fields.items()]), end, max_frame)


GRPC = {":status": "200", "content-type": "application/grpc"}
BEGIN = headers(GRPC, end=False)
MESSAGE = BEGIN + frames.frame(frames.DATA, 0, 1, frames.PREFIX.pack(0, 1) + b"x")
OK = headers({"grpc-status": "0"})
PAGE = frames.frame(frames.DATA, frames.END_STREAM, 1, b"<html>No server is available.</html>")
# After a protocol error, the replay reports a difference and the other two clients reconnect, so their codes differ.
BROKEN = {"Unavailable", "Internal", "Unknown"}
RESPONSES = {
    "success": (MESSAGE + OK, {"Ok"}),
    "status in several frames": (MESSAGE + headers({"grpc-status": "0"}, max_frame=4), {"Ok"}),
    "GOAWAY that lets the call finish": (frames.goaway_frame(1, 0) + MESSAGE + OK, {"Ok"}),
    "reset after the status": (MESSAGE + OK + frames.reset_frame(1, 0), {"Ok"}),
    "error without a message": (headers(GRPC | {"grpc-status": "10"}), {"Aborted"}),
    "error after a message": (MESSAGE + headers({"grpc-status": "10"}), {"Aborted"}),
    "HTTP 502": (headers({":status": "502"}), {"Unavailable"}),
    "HTTP 503": (headers({":status": "503"}), {"Unavailable"}),
    "HTTP 503 with a page": (headers({":status": "503"}, end=False) + PAGE, {"Unavailable"}),
    "refused stream": (frames.reset_frame(1, frames.ErrorCode.REFUSED_STREAM), {"Unavailable"}),
    "GOAWAY below the stream": (frames.goaway_frame(0, 0), {"Unavailable"}),
    "closed connection": (None, {"Unavailable"}),
    "reset stream": (BEGIN + frames.reset_frame(1, frames.ErrorCode.INTERNAL_ERROR), BROKEN),
    "data without a status": (MESSAGE + frames.frame(frames.DATA, frames.END_STREAM, 1, b""), BROKEN),
    "trailers without a status": (MESSAGE + headers({"other": "field"}), BROKEN),
    "several frames without a status": (MESSAGE + headers({"other": "field"}, max_frame=4), BROKEN),
}


def respond(listener, response):
    """Answer one request, and keep the connection alive, so that only the response can end the call."""
    with listener.accept()[0] as connection, connection.makefile("rb") as received, suppress(ConnectionError):
        connection.sendall(frames.settings_frame({}))
        received.read(len(frames.PREFACE))
        while header := received.read(frames.FRAME_HEADER_SIZE):
            word, flags, _ = frames.read_frame_header(header, 0)
            kind, payload = word & 0xFF, received.read(word >> 8)
            if kind == frames.PING and not flags & frames.ACK:
                connection.sendall(frames.ping_frame(payload, ack=True))
            elif kind == frames.DATA and response is None:
                return
            elif kind == frames.DATA:
                connection.sendall(response)


def grpcio(address):
    with grpc.insecure_channel(address, [("grpc.enable_retries", 0)]) as channel:
        return channel.unary_unary(PATH).future(b"x", TIMEOUT).code().name


def batched_stream(address):
    with pytest.raises(CallEnded) as ending:
        list(BatchedStream(Endpoint(address, False), PATH, b"x", pause=0))
    return ending.value.code().name


def pipelined_calls(address):
    with closing(PipelinedCalls(Endpoint(address, False), PATH, (), None)) as calls:
        call = calls.start(b"x", TIMEOUT)
        assert not isinstance(call.exception(), CallAbandoned)
        return call.status.code().name


def replay(address):
    with closing(ReplayConnection(address)) as connection:
        call = connection.start(PATH, "")
        call.send(b"x", is_last=True)
        list(iter(lambda: call.next(TIMEOUT), None))
        return call.status.code


@contextmanager
def responding(response):
    with socket.create_server(("127.0.0.1", 0)) as listener, ThreadPoolExecutor(1) as pool:
        server = pool.submit(respond, listener, response)
        yield f"127.0.0.1:{listener.getsockname()[1]}"
        server.result()


@pytest.mark.parametrize("client", [grpcio, batched_stream, pipelined_calls, replay])
@pytest.mark.parametrize(("response", "codes"), RESPONSES.values(), ids=RESPONSES)
def test_response_ends_the_call_with_the_expected_code(client, response, codes):
    with responding(response) as address:
        assert client(address).title() in codes


@pytest.mark.parametrize(
    ("response", "codes"),
    [
        (headers({":status": "404"}), ["Unavailable", "Unavailable", "Internal"]),
        (RESPONSES["reset stream"][0], ["Unavailable", "Unavailable", "Internal"]),
        (headers(GRPC | {"grpc-status": "10"}, end=False), ["Aborted", "Aborted", "Internal"]),
        (frames.frame(frames.HEADERS, frames.END_HEADERS, 1, b"\xff" * 3), ["Internal", "Unavailable", "Unavailable"]),
    ],
    ids=["HTTP 404", "reset stream", "error before the end of the stream", "invalid header block"],
)
def test_protocol_error_gets_the_code_that_each_caller_needs(response, codes):
    for client, code in zip((batched_stream, pipelined_calls, replay), codes, strict=True):
        with responding(response) as address:
            assert client(address).title() == code


@pytest.mark.parametrize(
    ("response", "is_refused"),
    [
        (RESPONSES["refused stream"][0], True),
        (RESPONSES["GOAWAY below the stream"][0], True),
        (RESPONSES["reset stream"][0], False),
        (RESPONSES["HTTP 503"][0], False),
        (BEGIN + frames.frame(frames.DATA, 0, 1, frames.PREFIX.pack(0, 2) + b"x") + OK, False),
    ],
    ids=["refused stream", "GOAWAY", "reset stream", "HTTP 503", "success with a truncated message"],
)
def test_failed_write_counts_as_refused_only_if_the_server_says_so(response, is_refused):
    with responding(response) as address, closing(PipelinedCalls(Endpoint(address, False), PATH, (), None)) as calls:
        error = calls.start(b"x", TIMEOUT).exception()
    assert (error.code(), isinstance(error, CallRefused)) == (grpc.StatusCode.UNAVAILABLE, is_refused)
