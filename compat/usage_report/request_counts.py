"""Count the requests of a recording by client, RPC, options, prefix and key."""

from __future__ import annotations

import heapq
import sqlite3
from collections import defaultdict
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any, NamedTuple

from pyetcd.backup.prefix_grouping import prefix_for_key
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.traffic_recording.records import NO_STATUS, End, Origin, StreamMessage, UnaryCall, Undecoded

from ..traffic_analysis.client_identity import ClientIdentity, ClientRegistry
from ..traffic_analysis.decoded_call import DecodedCall, decode, keys_of, operations
from ..traffic_analysis.report_tables import MAX_KEY_BYTES, display_key
from ..traffic_analysis.stream_assembly import Assembled, WatchRecord
from .request_options import options_of

MAX_PENDING_ROWS = 5000
WAITING_RPCS = {"Lock.Lock", "Election.Campaign", "Election.Observe", "Health.Watch"}
"""These RPCs wait for other clients, so their duration says nothing about the server."""


@dataclass(slots=True)
class ClientTotals:
    requests: int = 0
    errors: int = 0
    request_bytes: int = 0
    response_bytes: int = 0


class Sample(NamedTuple):
    """A request in the list of the largest or slowest requests.

    ``at`` is the time at which the request began, in seconds since the start of the recording.
    """

    client: ClientIdentity
    rpc: str
    key: str
    request_bytes: int
    response_bytes: int
    seconds: float
    at: float


class Tally:
    """A table that maps each label to two counters, such as the reads and the writes of a key.

    The counts are stored in SQLite, so the number of labels is unlimited. Only recent additions are held in memory.
    """

    def __init__(self, database: sqlite3.Connection, name: str) -> None:
        self._database, self._name = database, name
        self._pending: defaultdict[bytes, list[int]] = defaultdict(lambda: [0, 0])
        database.execute(f"CREATE TABLE {name} (label BLOB PRIMARY KEY, a INTEGER, b INTEGER) WITHOUT ROWID")

    def add(self, label: bytes, first: int, second: int) -> None:
        counters = self._pending[label]
        counters[0] += first
        counters[1] += second
        if len(self._pending) >= MAX_PENDING_ROWS:
            self._flush()

    def top(self, count: int) -> list[tuple[bytes, int, int]]:
        """Return the ``count`` labels with the highest totals, each as a tuple (label, first, second).

        ``first`` and ``second`` are the label's two counters from ``add``, such as the reads and the writes of a key.
        The total is their sum.
        """
        self._flush()
        return self._database.execute(f"SELECT * FROM {self._name} ORDER BY a + b DESC, label LIMIT {count}").fetchall()

    def __len__(self) -> int:
        self._flush()
        return int(self._database.execute(f"SELECT count(*) FROM {self._name}").fetchone()[0])

    def _flush(self) -> None:
        self._database.executemany(
            f"INSERT INTO {self._name} VALUES (?, ?, ?) "
            "ON CONFLICT (label) DO UPDATE SET a = a + excluded.a, b = b + excluded.b",
            ((label, *counters) for label, counters in self._pending.items()),
        )
        self._pending.clear()


class Usage:
    """The request statistics of one recording.

    Attributes:
        rpcs: The numbers of successful and failed requests, grouped by host, user, user agent, RPC, options and key
            prefix. These six values, joined with newlines, are the label of a group.
        keys: The numbers of reads and writes of each key. A watch counts as one read.
    """

    def __init__(self, database: sqlite3.Connection, top: int) -> None:
        self.top = top
        self.clients: defaultdict[ClientIdentity, ClientTotals] = defaultdict(ClientTotals)
        self.rpcs, self.keys = Tally(database, "rpcs"), Tally(database, "keys")
        self.largest: list[tuple[float, Sample]] = []
        self.slowest: list[tuple[float, Sample]] = []
        self.undecoded = 0
        self.end = End(0.0, True, "")
        self._names = ClientRegistry()

    def count(self, records: Iterable[Assembled]) -> None:
        for record in records:
            if isinstance(record, UnaryCall):
                self._count_call(DecodedCall(record))
            elif isinstance(record, WatchRecord):
                if isinstance(record.record, StreamMessage):
                    self._count_watch(record.origin, record.record)
            elif isinstance(record, Undecoded):
                self.undecoded += 1
            else:
                self.end = record

    def _count_call(self, exchange: DecodedCall) -> None:
        call, request = exchange.call, exchange.request
        client = self._names.identify(call.origin)
        self.clients[client].request_bytes += len(call.request)
        self.clients[client].response_bytes += len(call.response)
        options = [] if request is None else options_of(request)
        self._count_request(client, call.origin, exchange.rpc, request, options, call.code not in (0, NO_STATUS))
        if not exchange.rpc.startswith("Auth."):
            self._count_keys(request, exchange.response)
        self._rank(self.largest, len(call.request) + len(call.response), client, exchange)
        if exchange.rpc not in WAITING_RPCS:
            self._rank(self.slowest, call.time - call.began, client, exchange)

    def _count_watch(self, origin: Origin, message: StreamMessage) -> None:
        client = self._names.identify(origin)
        if message.is_response:
            self.clients[client].response_bytes += len(message.body)
            return
        self.clients[client].request_bytes += len(message.body)
        request = decode(rpc.WatchRequest, message.body)
        kind = None if request is None else request.WhichOneof("request_union")
        create = request.create_request if kind == "create_request" else None
        options = options_of(create) if create is not None else [kind] if kind else []
        self._count_request(client, origin, "Watch.Watch", create, options, False)
        self._count_keys(create, None)

    def _count_request(
        self, client: ClientIdentity, origin: Origin, name: str, request: Any, options: list[str], has_failed: bool
    ) -> None:
        self.clients[client].requests += 1
        self.clients[client].errors += has_failed
        options += ["require_leader"] * origin.require_leader + ["json_gateway"] * (origin.protocol == "json")
        for prefix in {prefix_for_key(key[:MAX_KEY_BYTES]) for key in keys_of(request)} or {""}:
            self.rpcs.add("\n".join((*client, name, " ".join(options), prefix)).encode(), not has_failed, has_failed)

    def _count_keys(self, request: Any, response: Any) -> None:
        """Add one read or one write to ``self.keys`` for each key in ``request``.

        A key that the request both reads and writes counts only as a write.
        """
        written = set(_written_keys(request, response))
        for key in set(keys_of(request)):
            self.keys.add(key[: MAX_KEY_BYTES + 1], key not in written, key in written)

    def _rank(
        self, heap: list[tuple[float, Sample]], score: float, client: ClientIdentity, exchange: DecodedCall
    ) -> None:
        if len(heap) == self.top and score <= heap[0][0]:
            return
        call = exchange.call
        sizes = len(call.request), len(call.response)
        sample = Sample(client, exchange.rpc, display_key(exchange.key), *sizes, call.time - call.began, call.began)
        (heapq.heappush if len(heap) < self.top else heapq.heapreplace)(heap, (score, sample))


def _written_keys(request: Any, response: Any) -> Iterable[bytes]:
    """Return the keys that a request tried to write. For a transaction, only the executed branch counts."""
    if not isinstance(request, rpc.TxnRequest):
        is_read = isinstance(request, rpc.RangeRequest | rpc.WatchCreateRequest) or hasattr(response, "kv")
        return () if is_read else keys_of(request)
    parts = operations(request)
    if response is not None:
        parts = operations(rpc.TxnRequest(success=request.success if response.succeeded else request.failure))
    return (part.key for part in parts if isinstance(part, rpc.PutRequest | rpc.DeleteRangeRequest))
