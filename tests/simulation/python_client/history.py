"""What the cluster has committed, against which the programs' observations are checked."""

from bisect import bisect_right
from functools import partial

from pyetcd.client import Change, Item
from pyetcd.pb import rpc_pb2 as rpc
from tests.api.rpc.recorded_call import RecordedCall
from tests.simulation.python_client.cluster import TICK_SECONDS, USER


class History:
    """Watches all keys at the leader, without using the client's code or ports."""

    def __init__(self, cluster, clock):
        self.changes, self.revision = [], 1
        self.on_change = []
        self._states = {1: {}}
        self._cluster, self._clock = cluster, clock
        self._methods = self._call = None
        self._follow_leader()

    def state(self, revision, prefix):
        return {key: item for key, item in self._states[revision].items() if key.startswith(prefix)}

    def changes_after(self, revision, prefix):
        start = bisect_right(self.changes, revision, key=lambda change: change.revision)
        return [change for change in self.changes[start:] if change.key.startswith(prefix)]

    def states(self, prefix):
        """Yield the first revision and the items of each state that the keys under ``prefix`` have had."""
        for revision in dict.fromkeys([1, *(change.revision for change in self.changes_after(1, prefix))]):
            yield revision, self.state(revision, prefix)

    def _follow_leader(self):
        self._clock.at(self._clock.time + TICK_SECONDS, self._follow_leader)
        leader = self._cluster.leader()
        if leader and (leader.node.methods is not self._methods or not self._call.open):
            self._methods, self._call = leader.node.methods, _WatchCall(self._record)
            leader.node.loop.soon(self._watch, self._methods, self._call)

    def _watch(self, methods, call):
        create = rpc.WatchCreateRequest(key=b"\0", range_end=b"\0", start_revision=self.revision + 1)
        request = rpc.WatchRequest(create_request=create).SerializeToString()
        methods[b"/etcdserverpb.Watch/Watch"].start(call).message(request)

    def _record(self, body):
        known = self.revision  # The watch at a former leader can deliver the same events.
        for event in rpc.WatchResponse.FromString(body).events:
            pair = event.kv
            if pair.mod_revision <= known:
                continue
            if pair.mod_revision > self.revision:
                assert pair.mod_revision == self.revision + 1
                self._states[pair.mod_revision] = dict(self._states[self.revision])
                self.revision = pair.mod_revision
            item = Item(
                pair.key.decode(), pair.value, pair.version, pair.create_revision, pair.mod_revision, pair.lease
            )
            state = self._states[self.revision]
            self.changes.append(Change(item, state.pop(item.key, None)))
            if item.version:
                state[item.key] = item
            for callback in self.on_change:
                self._clock.at(self._clock.time, partial(callback, self.changes[-1]))


class _WatchCall(RecordedCall):
    user = USER

    def __init__(self, record):
        super().__init__(None)
        self._record = record

    def send_many(self, bodies):
        for body in bodies:
            self._record(body)
