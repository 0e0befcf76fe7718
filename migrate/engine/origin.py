"""The interface through which the engine reads the data that it replicates."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from threading import Event
from typing import Any, Protocol

from pyetcd.grpc_client.key_ranges import prefix_range
from pyetcd.pb import kv_pb2 as kvpb
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.client import ClusterClient
from pyetcd.remote_cluster.pages import PAGE_BYTES, PAGE_KEYS, read_pages

from ..source.lag import LagTracker

IDLE_SECONDS = 0.02
BATCH = 1000  # revisions read at a time
BATCH_BYTES = 4 << 20
Changes = Sequence[tuple[bool, bytes]]
"""The changes of one transaction: (deleted, KeyValue)."""
History = Sequence[tuple[int, Changes]]
"""Consecutive transactions with their revisions."""
Read = Callable[[rpc.RangeRequest], rpc.RangeResponse]


class Origin(Protocol):
    """A local member or a remote cluster. Reading a compacted revision raises SourceCompacted."""

    @property
    def lag(self) -> LagTracker: ...

    def revision(self) -> int:
        """Return a revision that includes every acknowledged write."""

    def range(self, request: rpc.RangeRequest) -> rpc.RangeResponse: ...

    def changes(self, after: int) -> History:
        """Return the next transactions after a revision. If there are none, wait for up to IDLE_SECONDS."""

    def retain(self, after: int) -> None:
        """Announce that only the transactions after this revision are still needed."""

    def backlog_usage(self) -> float:
        """Return the used share of the backlog file, or 0 if the origin's history takes the place of that file."""

    def compact_revision(self) -> int: ...

    def live_leases(self, known: set[int]) -> set[int]:
        """Return the IDs of all leases. An origin that cannot list its leases returns ``known``."""

    def granted_ttls(self, ids: Iterable[int]) -> dict[int, int]:
        """Return the granted TTL of each of these leases that still exists."""

    def identity(self) -> dict[str, Any]:
        """Return the entries of the state file by which a later process recognizes the origin."""

    def require_distinct(self, destination: ClusterClient) -> None:
        """Raise WrongCluster if requests to ``destination`` reach the origin itself."""

    def require_no_loop(self, destination: ClusterClient, seconds: float, stopped: Event) -> None:
        """Raise ReplicationLoop if a write to ``destination`` is replicated to the origin within ``seconds``."""


def read_keys(read: Read, prefix: bytes, revision: int = 0, start: bytes = b"") -> Iterator[kvpb.KeyValue]:
    first, end = prefix_range(prefix)
    for page in read_pages(read, max(first, start), end, revision=lambda: revision):
        yield from page.kvs


def read_ahead(kvs: Iterator[kvpb.KeyValue]) -> Iterator[kvpb.KeyValue]:
    """Read the next part of ``kvs`` on another thread, so that both clusters work at the same time."""

    def next_part() -> list[kvpb.KeyValue]:
        part: list[kvpb.KeyValue] = []
        size = 0
        while size < PAGE_BYTES and len(part) < PAGE_KEYS and (kv := next(kvs, None)) is not None:
            part.append(kv)
            size += kv.ByteSize()
        return part

    with ThreadPoolExecutor(1, "reading ahead") as pool:
        pending = pool.submit(next_part)
        while part := pending.result():
            pending = pool.submit(next_part)
            yield from part


def read_key(read: Read, key: bytes, revision: int = 0) -> kvpb.KeyValue | None:
    return next(iter(read(rpc.RangeRequest(key=key, revision=revision)).kvs), None)


def count_keys(read: Read, key: bytes, range_end: bytes) -> int:
    return read(rpc.RangeRequest(key=key, range_end=range_end, count_only=True)).count
