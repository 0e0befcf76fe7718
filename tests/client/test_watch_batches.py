"""Watches are created in batches, on a scripted stream that responds out of order as ``etcd grpc-proxy`` can."""

from itertools import count
from unittest.mock import Mock

import pytest

from pyetcd.client.core.rpc_methods import WATCH
from pyetcd.client.core.transport import CallFailed, Target
from pyetcd.client.core.watch_multiplexer import MAX_BATCH, MAX_BUSY_STREAMS, MAX_BYTES_AHEAD, MIN_RESPONSE_BYTES
from pyetcd.client.sync.coroutine_runner import run
from pyetcd.client.sync.transport import SyncTransport
from pyetcd.pb import rpc_pb2 as rpc


class ScriptedTransport(SyncTransport):
    """A transport that is its own stream, runs no thread and has a stopped clock."""

    def __init__(self):
        super().__init__(None)
        self.requests, self.active, self.ids = [], set(), count()

    def open_duplex(self, target, path):
        return self

    def start(self, work):
        work.close()

    def now(self):
        return 0.0

    def send(self, request):
        self.requests.append(rpc.WatchRequest.FromString(request))

    def cancel(self):
        self.active.clear()

    def watch(self, key, token=""):
        request = rpc.WatchRequest(create_request={"key": key}).SerializeToString()
        return run(self.open(Target("member", token, 0.001), WATCH.path, request))

    def respond(self, rejected=()):
        """Respond until no request is left, with one event for each watch. Return the number of round trips."""
        (stream,) = self._watches.streams.values()
        round_trips = 0
        while self.requests:
            round_trips += 1
            requests, self.requests = self.requests, []
            for responses in reversed([list(self._execute(each, rejected)) for each in requests]):
                for response in responses:
                    stream._dispatch(response.SerializeToString())
        return round_trips

    def _execute(self, request, rejected):
        if request.HasField("cancel_request"):
            self.active.remove(request.cancel_request.watch_id)
            yield rpc.WatchResponse(watch_id=request.cancel_request.watch_id, canceled=True)
        elif request.create_request.key in rejected:
            yield rpc.WatchResponse(watch_id=-1, created=True, canceled=True, cancel_reason="permission denied")
        else:
            self.active.add(watch_id := next(self.ids))
            yield rpc.WatchResponse(watch_id=watch_id, created=True)
            yield rpc.WatchResponse(watch_id=watch_id, events=[{"kv": {"key": request.create_request.key}}])


def read(watch):
    return WATCH.parse(run(watch.read()))


def test_concurrent_watches_need_one_round_trip_for_each_batch():
    transport = ScriptedTransport()
    for _ in range(1 + 4 * MAX_BATCH):
        transport.watch(b"a")
    assert transport.respond() == 5


@pytest.mark.parametrize("step", [1, 2, 7, 100])
def test_batch_with_rejections_gives_each_watch_its_own_outcome_and_events(step):
    transport = ScriptedTransport()
    keys = [b"%d" % number for number in range(100)]
    watches, rejected = {key: transport.watch(key) for key in keys}, keys[30::step]
    transport.respond(rejected)
    for key, watch in watches.items():
        assert read(watch).canceled == (key in rejected)
        assert key in rejected or read(watch).events[0].kv.key == key
        assert watch.unread_bytes == 0
    assert len(transport.active) == len(keys) - len(rejected)


def test_queued_watch_times_out_without_ending_a_stream_that_makes_progress():
    transport = ScriptedTransport()
    first, queued = transport.watch(b"a"), transport.watch(b"b")
    with pytest.raises(CallFailed, match="before the timeout"):
        read(queued)
    transport.respond()
    assert read(first).created
    assert len(transport.active) == 1


@pytest.fixture
def transport():
    """Return a transport whose streams record their calls separately."""
    scripted = ScriptedTransport()
    scripted.open_duplex = lambda target, path: Mock()
    return scripted


def receive(stream, **fields):
    stream._dispatch(rpc.WatchResponse(**fields).SerializeToString())


def receive_backlog(stream, size=0):
    for _ in range(MAX_BYTES_AHEAD // max(size, MIN_RESPONSE_BYTES) + 1):
        receive(stream, watch_id=0, events=[{"kv": {"value": bytes(size)}}])


def test_watches_behind_a_backlog_move_to_a_new_stream_and_are_canceled_on_the_old_stream(transport):
    busy, *waiting = (transport.watch(b"a") for _ in range(3))
    receive(busy.stream, watch_id=0, created=True)
    waiting.append(transport.watch(b"queued"))
    receive(busy.stream, watch_id=1, created=True)
    receive_backlog(busy.stream)
    (successor,) = {each.stream for each in waiting} - {busy.stream}
    for watch_id in range(3):
        receive(successor, watch_id=watch_id, created=True)
    assert [read(each).watch_id for each in waiting] == [0, 1, 2]
    receive(busy.stream, watch_id=2, created=True)
    sent = [rpc.WatchRequest.FromString(*call.args) for call in busy.stream._call.send.call_args_list]
    assert [each.cancel_request.watch_id for each in sent[3:]] == [1, 2]
    assert busy.failure is None


def test_stream_with_a_backlog_ends_when_its_last_watch_moves(transport):
    lagging, waiting = transport.watch(b"a"), transport.watch(b"b")
    receive(lagging.stream, watch_id=0, created=True)
    receive_backlog(lagging.stream, size=1 << 20)
    lagging.stream._call.cancel.assert_called()
    assert not transport._watches.busy_streams
    assert waiting.failure is None


def test_repeated_backlogs_open_a_limited_number_of_streams_that_end_with_the_client(transport):
    watches = [transport.watch(b"a")]
    for _ in range(MAX_BUSY_STREAMS + 1):
        stream = watches[-1].stream
        receive(stream, watch_id=0, created=True)
        watches.append(transport.watch(b"a"))
        receive_backlog(stream)
    assert len({each.stream for each in watches}) == MAX_BUSY_STREAMS + 1
    transport.close()
    assert all(each.failure for each in watches)


def time_out_new_watch(transport):
    """Let a new watch wait for a member that does not respond."""
    waiting = transport.watch(b"new")
    waiting.stream.last_progress_at = -1.0
    with pytest.raises(CallFailed, match="before the timeout"):
        read(waiting)


def test_new_watch_that_times_out_leaves_the_other_watches_of_its_stream_open(transport):
    idle = transport.watch(b"a")
    receive(idle.stream, watch_id=0, created=True)
    time_out_new_watch(transport)
    assert idle.failure is None
    assert transport.watch(b"later").stream is not idle.stream
    receive(idle.stream, watch_id=1, created=True)
    assert rpc.WatchRequest.FromString(*idle.stream._call.send.call_args.args).cancel_request.watch_id == 1
    receive(idle.stream, watch_id=0, events=[{"kv": {"key": b"a"}}])
    assert read(idle).created and read(idle).events


def test_repeated_timeouts_end_no_open_watch(transport):
    watches = []
    for _ in range(MAX_BUSY_STREAMS + 2):
        watches.append(transport.watch(b"a"))
        receive(watches[-1].stream, watch_id=0, created=True)
        time_out_new_watch(transport)
    assert all(each.failure is None for each in watches)


def test_new_auth_tokens_end_no_open_watch_and_each_stream_ends_with_its_last_watch(transport):
    watches = [transport.watch(b"a", token=str(number)) for number in range(50)]
    for watch in watches:
        receive(watch.stream, watch_id=0, created=True)
        assert watch.failure is None
        watch.stream.remove(watch)
        watch.stream._call.cancel.assert_called()
    assert not transport._watches.streams


def test_request_above_the_smallest_server_limit_fails_no_other_watch(transport):
    idle, waiting, oversized, later = map(transport.watch, [b"a", b"b", bytes(512 << 10), b"c"])
    receive(idle.stream, watch_id=0, created=True)
    oversized.stream.end(CallFailed(8, "grpc: received message larger than max"))
    with pytest.raises(CallFailed, match="larger than max"):
        read(oversized)
    assert [each.failure for each in (idle, waiting, later)] == [None] * 3
    assert idle.stream is waiting.stream is later.stream
