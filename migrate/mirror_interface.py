"""The interfaces through which a migration controls the pyetcd member that mirrors the source cluster.

pyetcd/server/mirror/migration_interface.py implements these protocols without importing this module. mypy still checks
that the implementation matches, because the command-line code passes the server's objects to the migration.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Protocol

from pyetcd.pb import mirror_pb2 as mirror
from pyetcd.pb import rpc_pb2 as rpc


class Forwarder(Protocol):
    """The connection through which the member forwards requests. ``WriteForwarder`` documents the methods."""

    def send(
        self, path: str, message: bytes, on_response: Callable[[bytes, int, str], object]
    ) -> Callable[[], None]: ...

    def renew(self, lease: int, is_authorized: bool, on_response: Callable[[bytes, int, str], object]) -> None: ...

    def request_revision(self, on_revision: Callable[[int, str], object]) -> None: ...

    def confirm_permissions(self, on_revision: Callable[[int, str], object]) -> None: ...


class TransactionSink(Protocol):
    """The interface of a member or a queue that receives the transactions of a watch."""

    @property
    def revision(self) -> int:
        """The last revision that is completely applied and on disk."""

    def apply_changes(self, requests: Sequence[bytes]) -> list[str]:
        """Apply changes from the source cluster in order.

        ``requests`` holds serialized MirrorRequest messages.

        After each change, the replica checks that the key has the same state as in the source cluster. Return the keys
        that differ, in hex. A nonempty list means that this replica has diverged from the source cluster.
        """


class Replica(TransactionSink, Protocol):
    """The interface of a copy that has the same history as its source."""

    @property
    def compact_revision(self) -> int:
        """The compact revision, or -1 if there has been no compaction."""

    def compact(self, revision: int) -> None:
        """Compact this replica at ``revision``, to match a compaction in the source cluster."""

    def hash_kv(self, revision: int) -> tuple[int, int]:
        """Return the pair (hash, compact revision), as etcd's HashKV RPC does for ``revision``.

        If ``revision`` has been compacted, the error depends on the implementation. A local pyetcd member raises
        Compacted, and a remote cluster raises grpc.RpcError.
        """


class MirrorMember(Replica, Protocol):
    """The interface through which a migration controls a running pyetcd member and blocks client writes to it.

    All methods are synchronous and thread-safe. They raise EtcdError if the member reports an error, and TimeoutError
    if the member does not respond.
    """

    @property
    def lease_count(self) -> int:
        """The number of leases that exist now."""

    def range(self, request: rpc.RangeRequest) -> bytes:
        """Execute a Range request, and return the serialized RangeResponse without its header. Raises Compacted."""

    def leases(self) -> dict[int, int]:
        """Return the granted TTL of each lease, by ID."""

    def page_limit(self, key: bytes, max_keys: int, max_bytes: int) -> int:
        """Return how many current keys, beginning at ``key``, can be read within both limits."""

    def clear_alarms(self) -> None:
        """Clear the alarms that came with a snapshot, because they belong to members of the source cluster."""

    def set_remaining_ttls(self, seconds: dict[int, float]) -> None:
        """Set the remaining TTLs of leases. ``seconds`` maps each lease ID to the new remaining TTL."""

    def auth(self) -> mirror.MirroredAuth:
        """Return the member's users and roles."""

    def changes(self, after: int, limit: int) -> list[tuple[int, list[tuple[bool, bytes]]]]:
        """Return the changes of up to ``limit`` revisions after revision ``after``, in order.

        Each item is a pair of a revision and that revision's changes. Each change is a pair (whether the key was
        deleted, serialized KeyValue).

        Raises Compacted if revision ``after + 1`` is older than the compact revision.
        """

    def set_suspended(self, reason: str) -> None:
        """End all client streams, and reject all requests with the message ``reason``.

        An empty ``reason`` ends the suspension, and so does ``accept_writes``. The event loop may call this method.
        """

    def stop_reads(self, reason: str) -> None:
        """End all watches, and reject reads with the message ``reason`` until a restart or ``accept_writes``."""

    def set_write_policy(self, policy: str) -> None:
        """Set how the member handles client writes.

        ``policy`` is "refuse" to reject the writes, "hold" to make them wait, or "forward" to send them to the source.
        """

    def throttle_writes(self, per_second: float) -> None:
        """Limit the rate of client writes to ``per_second``.

        The limit applies until ``accept_writes()`` or ``stop_writes()`` is called.
        """

    def forward_to(self, forwarder: Forwarder) -> None:
        """Set the object that this member uses to forward client writes to the source cluster."""

    def count_calls(self) -> list[tuple[str, bool, int, int]]:
        """Return the path of each RPC, whether it is a stream, and how many calls have started and ended."""

    def poll_forwarded_requests(self) -> int:
        """Return the number of unfinished requests that this member has forwarded to the source cluster.

        Some forwarded requests, such as Lock requests, wait for another client to write. This method first aborts those
        requests, because they can never finish while writes are blocked.
        """

    def accept_writes(self, remaining: dict[int, float]) -> int:
        """Start accepting client writes, and return the member's revision at that moment.

        ``remaining`` maps lease IDs to seconds. The member sets the remaining TTL of each listed lease to that value.
        """

    def stop_writes(self, policy: str = "refuse") -> int:
        """Stop accepting client writes, wait until the pending writes are applied, and return the member's revision.

        ``policy`` selects what the member does with client writes from now on:

        - "refuse": Reject the writes.
        - "hold": Make the writes wait.
        - "forward": Send the writes to the source.
        """

    def status(self) -> rpc.StatusResponse:
        """Return the member's Status response, which includes its database size, storage quota and errors."""

    def delete(self, key: bytes) -> None:
        """Delete a key with a normal write. The member must be accepting writes."""

    def allow_member_add(self) -> None:
        """Allow other members to be added to this member's cluster.

        A member can replicate another cluster only while it runs as a single node. Call this method only when the
        member will never need to replicate the source cluster again.
        """

    def stop(self) -> None:
        """Stop the server without exiting the process."""


class DataDirBuilder(Protocol):
    """The interface for building a member's data directory before the member starts."""

    def has_member(self, data_dir: Path) -> bool:
        """Return whether ``data_dir`` contains a member's data, and not just empty directories."""

    def from_snapshot(self, snapshot: Path, data_dir: Path) -> dict[bytes, int]:
        """Build a data directory from a snapshot. On failure, the directory is deleted.

        Return the most recently changed keys as ``{key: mod revision}``, oldest change first. The migration later looks
        for these keys to check that an endpoint still belongs to the source cluster.
        """

    def from_keys(
        self,
        rows: Callable[[], Iterator[tuple[int, int, bytes]]],
        revision: int,
        leases: Mapping[int, int],
        data_dir: Path,
    ) -> dict[bytes, int]:
        """Build a data directory from individual keys, and mark the history before ``revision`` as compacted.

        ``rows`` is a function that returns an iterator over the keys, in order. Each item is a tuple (main revision,
        sub revision, serialized KeyValue).

        Return the most recently changed keys as ``{key: mod revision}``, oldest change first.
        """

    def read_auth(self, snapshot: Path) -> mirror.MirroredAuth:
        """Return the users and roles in a snapshot."""
