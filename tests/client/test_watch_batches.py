"""Watches are created in batches, on a scripted stream that responds out of order as ``etcd grpc-proxy`` can."""

from itertools import count

import pytest

from pyetcd.client.core.rpc_methods import WATCH
from pyetcd.client.core.transport import CallFailed, Target
from pyetcd.client.core.watch_multiplexer import MAX_BATCH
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

    def watch(self, key):
        request = rpc.WatchRequest(create_request={"key": key}).SerializeToString()
        return run(self.open(Target("member", "", 0.001), WATCH.path, request))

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
