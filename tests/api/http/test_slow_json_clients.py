"""A JSON client that does not read holds little memory, and gets the whole response when it continues."""

from unittest.mock import MagicMock

from pyetcd.api.http.json_gateway.message_schema import schema
from pyetcd.api.http.json_gateway.response_body import ChunkSender, SharedLines, StreamResponder
from pyetcd.api.http.json_gateway.websocket import WebSocket
from pyetcd.api.http.write_buffer import WriteBuffer
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.transport.http2.message_sender import LOW_WATER

WATCH = schema(rpc.WatchResponse.DESCRIPTOR)


def test_chunk_that_fills_the_transport_is_pending_until_the_transport_drains():
    drains = []
    buffer = WriteBuffer(lambda piece: buffer.pauseProducing(), False, lambda: drains.append(buffer.pending))
    buffer.put(bytes(1000))
    buffer.put(bytes(10))
    assert buffer.pending == 1010
    buffer.resumeProducing()
    assert (buffer.pending, drains) == (10, [])


def test_large_response_continues_when_http2_reports_a_drain_with_a_few_bytes_still_pending():
    writer = MagicMock(pending=LOW_WATER, lost=False)
    ChunkSender(writer, iter([b"rest"]), bool).run()
    writer.write.assert_not_called()
    writer.pending = LOW_WATER - 1
    writer.on_drain()
    writer.write.assert_called_once_with(b"rest")
    writer.end.assert_called_once()


def test_json_and_websocket_watchers_share_the_line_of_a_large_event_unless_their_ids_differ():
    timers, channel, writer = [], MagicMock(), MagicMock()
    shared = SharedLines(lambda seconds, action: timers.append(action))
    socket = WebSocket(MagicMock(), 100, MagicMock())
    socket.start(channel, MagicMock())
    events = rpc.WatchResponse(events=[{"kv": {"key": b"k", "value": bytes(100_000)}}]).SerializeToString()

    def send(target, id):
        head = rpc.WatchResponse(header={"revision": 2}, watch_id=id).SerializeToString()
        StreamResponder(target, WATCH, shared=shared).message(len(head + events), [head, events])

    send(writer, 1)
    send(socket, 1)
    send(writer, 2)
    timers.pop()()
    send(writer, 1)
    first, other_id, later = (call.args[0] for call in writer.write.call_args_list[::2])
    assert channel.write.call_args.args[0] is first
    assert b'"watch_id":"2"' in other_id
    assert later == first and later is not first
