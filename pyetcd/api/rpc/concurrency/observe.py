"""The Election.Observe RPC, which streams the current leader of an election and all later changes.

A change is either a new leader or a new value that the leader has set with the Proclaim RPC. See
docs/protocol/concurrency.md#observe.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from pyetcd.api.rpc.concurrency.in_process_client import DELETE, InternalClient, holder_range, key_values
from pyetcd.api.rpc.concurrency.in_process_watcher import InternalWatch
from pyetcd.errors import EtcdError
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.pb.varint import varint
from pyetcd.state.mvcc.range_types import RangeResult
from pyetcd.transport.http2.call_interface import Call


def leader_response(header: bytes, kv: Any) -> bytes:
    """Return a LeaderResponse."""
    body = kv.SerializeToString()
    return header + b"\x12" + varint(len(body)) + bytes(body)


class LeaderObserver:
    """Handles one Observe request by watching the leader's key, or all candidate keys while there is no leader.

    If reading or watching these keys fails, the stream ends with status OK, as in etcd.
    """

    __slots__ = ("_client", "_header", "_prefix", "_watch", "call")

    def __init__(self, client: InternalClient, call: Call, prefix: bytes) -> None:
        self._client = client
        self._header = client.member.header
        self.call = call
        self._prefix = prefix
        self._watch: InternalWatch | None = None

    def start(self) -> None:
        self.call.on_cancel = self.stop
        self.call.on_drain = self._drained
        self._client.waiting[self.call] = self.stop
        self._find_leader()

    def stop(self) -> None:
        """Stop watching the election for a new leader or a new value."""
        self._client.waiting.pop(self.call, None)
        self.call.on_cancel = self.call.on_drain = None
        self._close_watch()

    def _find_leader(self) -> None:
        self._client.read(self.call, holder_range(self._prefix), self._found, self._lost)

    def _found(self, result: RangeResult) -> None:
        if not result.returned:
            self._open_watch(self._prefix, self._prefix[:-1] + b"0", result.revision, self._candidate)
            return
        leader = key_values(result)[0]
        self.call.send(leader_response(self._header(result.revision), leader))
        self._open_watch(leader.key, b"", result.revision, self._changed)

    def _candidate(self, response: rpc.WatchResponse) -> None:
        """Handle a watch response for the candidates' keys while the election has no leader.

        The first PUT event identifies the new leader. The method reports that leader to the client, and then watches
        the leader's key.
        """
        for event in response.events:
            if event.type != DELETE:
                self.call.send(leader_response(self._header(event.kv.mod_revision), event.kv))
                self._open_watch(event.kv.key, b"", event.kv.mod_revision, self._changed)
                return
        if response.canceled:
            self._lost()

    def _changed(self, response: rpc.WatchResponse) -> None:
        for event in response.events:
            if event.type == DELETE:
                self._close_watch()
                self._find_leader()
                return
            self.call.send(leader_response(self._header(response.header.revision), event.kv))
        if response.canceled:
            self._lost()

    def _lost(self, error: EtcdError | None = None) -> None:
        self.stop()
        self.call.finish()

    def _open_watch(self, key: bytes, end: bytes, after: int, deliver: Callable[[rpc.WatchResponse], object]) -> None:
        """Watch for changes after revision ``after``."""
        self._close_watch()
        self._watch = InternalWatch(self._client.member, self.call, key, end, after + 1, deliver, is_paced=True)

    def _drained(self) -> None:
        if self._watch is not None:
            self._watch.drained()

    def _close_watch(self) -> None:
        if self._watch is not None:
            self._watch.close()
            self._watch = None
