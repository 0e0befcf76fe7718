"""The peer stream and body codecs decode traffic recorded from etcd 3.7.1, split at arbitrary offsets."""

from __future__ import annotations

import gzip
from collections.abc import Callable, Iterable

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pyetcd.consensus.rafthttp import snapshot_body, stream_codecs
from pyetcd.consensus.rafthttp.chunked_encoding import Unchunker, chunk
from pyetcd.consensus.rafthttp.message import Header, log_end, read_header
from pyetcd.consensus.rafthttp.read_buffer import Decoder, ReadBuffer
from pyetcd.consensus.rafthttp.stream_codecs import APPEND_HEARTBEAT, MESSAGE_HEARTBEAT, decode_appends, decode_messages
from pyetcd.pb import raft_pb2
from tests.consensus.rafthttp.recorded import TESTDATA, recorded

APPEND, SNAPSHOT, HEARTBEAT = raft_pb2.MsgApp, raft_pb2.MsgSnap, raft_pb2.MsgHeartbeat
HEAD = 1000  # covers all frame types, and is short enough to be split at every offset


def decoded(make: Callable[[Callable[[bytes], object]], Decoder], pieces: Iterable[bytes]) -> list[bytes]:
    found: list[bytes] = []
    cutter = ReadBuffer(make(found.append))
    for piece in pieces:
        cutter.feed(piece)
    return found


def appends(deliver: Callable[[bytes], object]) -> Decoder:
    headers, _ = recorded("msgapp.request")
    return decode_appends(deliver, int(headers["x-server-from"], 16), int(headers["x-raft-to"], 16))


def halves(data: bytes) -> Iterable[tuple[bytes, bytes]]:
    return ((data[:at], data[at:]) for at in range(len(data) + 1))


def test_recorded_msgappv2_stream_is_decoded_into_consecutive_raft_entries() -> None:
    _, body = recorded("msgapp.answer")
    log: dict[int, bytes] = {}
    for data in decoded(appends, [body]):
        message = raft_pb2.Message.FromString(data)
        assert message.type == APPEND
        assert message.logTerm in (1, message.term)
        assert [entry.Index for entry in message.entries] == [
            message.index + 1 + at for at in range(len(message.entries))
        ]
        log |= {entry.Index: entry.Data for entry in message.entries}
    assert sorted(log) == list(range(3, 3 + len(log)))
    keys = [f"key{number}".encode() for number in range(110)]
    written = [data for _, data in sorted(log.items()) if b"key" in data]
    assert len(written) == len(keys)
    assert all(key in data for key, data in zip(keys, written, strict=True))


def test_decoded_append_messages_take_their_sender_and_receiver_from_the_stream_headers() -> None:
    _, body = recorded("msgapp.answer")
    headers, _ = recorded("msgapp.request")
    ends = {(header.to, header.sender) for header in map(read_header, decoded(appends, [body]))}
    assert ends == {(int(headers["x-server-from"], 16), int(headers["x-raft-to"], 16))}


def test_connection_keepalive_messages_are_dropped_when_decoding_a_peer_stream() -> None:
    _, body = recorded("message.answer")
    assert MESSAGE_HEARTBEAT in body
    found = [raft_pb2.Message.FromString(data) for data in decoded(decode_messages, [body])]
    assert len(found) > 100
    assert all(message.to and getattr(message, "from") for message in found)


@pytest.mark.parametrize(("name", "decoder"), [("msgapp", appends), ("message", decode_messages)])
def test_stream_decodes_identically_when_split_at_any_offset(
    name: str, decoder: Callable[[Callable[[bytes], object]], Decoder]
) -> None:
    _, body = recorded(f"{name}.answer")
    whole = decoded(decoder, [body])
    assert decoded(decoder, (body[at : at + 1] for at in range(len(body)))) == whole
    head = decoded(decoder, [body[:HEAD]])
    assert len(head) > 5
    assert all(decoded(decoder, pieces) == head for pieces in halves(body[:HEAD]))


def test_chunked_body_decodes_identically_when_split_at_any_offset() -> None:
    data = gzip.decompress((TESTDATA / "msgapp.answer.gz").read_bytes()).partition(b"\r\n\r\n")[2]
    whole = Unchunker().feed(data[:HEAD])
    for first, second in halves(data[:HEAD]):
        unchunker = Unchunker()
        assert unchunker.feed(first) + unchunker.feed(second) == whole
    unchunker = Unchunker()
    assert b"".join(unchunker.feed(data[at : at + 1]) for at in range(HEAD)) == whole


@pytest.mark.parametrize("wrong", [b"x\r\n", b"-1\r\n", b"\r\n", b"1" * 5000])
def test_malformed_chunk_header_is_rejected(wrong: bytes) -> None:
    with pytest.raises(ValueError, match=r"invalid literal|chunk"):
        Unchunker().feed(wrong)


def test_chunked_http_stream_ends_at_a_zero_length_chunk() -> None:
    unchunker = Unchunker()
    assert unchunker.feed(chunk(b"abc") + b"0\r\n\r\n") == b"abc"
    assert unchunker.ended


@given(st.lists(st.binary(max_size=40), max_size=5), st.integers(0, 2**64 - 1), st.integers(0, 2**64 - 1))
def test_append_message_is_unchanged_after_encoding_and_decoding(data: list[bytes], term: int, index: int) -> None:
    entries = [raft_pb2.Entry(Term=term, Index=(index + at) % 2**64, Data=item) for at, item in enumerate(data)]
    message = raft_pb2.Message(type=APPEND, to=1, term=term, index=index, entries=entries, commit=3)
    written = message.SerializeToString()
    stream = APPEND_HEARTBEAT + stream_codecs.encode_append(written) + APPEND_HEARTBEAT
    assert decoded(appends, [stream * 2]) == [written] * 2
    assert log_end(written) == (term, entries[-1].Index if entries else index)


def test_unknown_frame_type_in_an_append_stream_is_rejected() -> None:
    with pytest.raises(ValueError, match="type 3"):
        decoded(appends, [b"\x03"])


@pytest.mark.parametrize("decoder", [appends, decode_messages])
def test_decoder_rejects_an_oversized_message_as_soon_as_it_reads_the_length_prefix(
    decoder: Callable[[Callable[[bytes], object]], Decoder],
) -> None:
    kind = b"\x02" if decoder is appends else b""
    with pytest.raises(ValueError, match="bytes"):
        decoded(decoder, [kind + (stream_codecs.MAX_MESSAGE_BYTES + 1).to_bytes(8)])


@pytest.mark.parametrize(
    "release",
    ["0808", "0808100018002000280030004000500058006800", "08081000180020002800300040004a060a0012001000500058006800"],
)
def test_connection_keepalive_messages_of_all_etcd_versions_are_recognized(release: str) -> None:
    assert stream_codecs.is_link_heartbeat(bytes.fromhex(release))


def test_raft_heartbeat_is_not_mistaken_for_a_connection_keepalive_message() -> None:
    assert not stream_codecs.is_link_heartbeat(raft_pb2.Message(type=HEARTBEAT, to=2, term=5).SerializeToString())


def test_header_is_decoded_from_a_raft_message_that_etcd_sent_as_an_http_post() -> None:
    headers, body = recorded("pipeline.request")
    header = read_header(body)
    assert header.sender == int(headers["x-server-from"], 16)
    assert header == Header(HEARTBEAT, header.to, header.sender, header.term)


def test_snapshot_body_recorded_from_etcd_is_split_into_a_raft_message_and_a_bbolt_database() -> None:
    _, body = recorded("snapshot.request")
    for step in (1, 1000, len(body)):
        messages: list[bytes] = []
        database: list[bytes] = []

        def begin(
            message: bytes, messages: list[bytes] = messages, database: list[bytes] = database
        ) -> Callable[[bytes], object]:
            messages.append(message)
            return database.append

        snapshot = snapshot_body.SnapshotBody(begin)
        for at in range(0, len(body), step):
            snapshot.feed(body[at : at + step])
        assert not snapshot.eof_error
        assert read_header(messages[0]).type == SNAPSHOT
        message = raft_pb2.Message.FromString(messages[0])
        assert message.snapshot.metadata.index > 100
        assert snapshot_body.encode_snapshot_message(messages[0]) + b"".join(database) == body
        assert b"".join(database)[16:20] == bytes.fromhex("edda0ced")  # bbolt's magic number
