"""Tell the requests that a mirror has forwarded from those of the source's direct clients."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field

from google.protobuf.message import DecodeError
from pyetcd.launch.polling import poll
from pyetcd.pb import lock_pb2 as lockpb
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.client import TIMEOUT

WAITING_CALLS = ("/Lock", "/Campaign")  # They put a key long before they respond.


@dataclass(slots=True)
class Forwarded:
    """The revisions with forwarded puts, the keys of forwarded lock requests, and the leases of forwarded renewals."""

    revisions: set[int] = field(default_factory=set)
    lock_keys: set[bytes] = field(default_factory=set)
    leases: set[int] = field(default_factory=set)

    def add(self, path: str, request: bytes, response: bytes) -> None:
        with suppress(DecodeError):  # The source rejects an invalid request.
            if path.endswith(WAITING_CALLS):
                lock = lockpb.LockRequest.FromString(request)  # A CampaignRequest begins with the same fields.
                self.lock_keys.add(b"%s/%x" % (lock.name, lock.lease))
            elif path.endswith(("/Put", "/Proclaim")):
                self.revisions.add(rpc.PutResponse.FromString(response).header.revision)
            elif path.endswith("/Txn") and _has_put(txn := rpc.TxnResponse.FromString(response)):
                self.revisions.add(txn.header.revision)


def _has_put(txn: rpc.TxnResponse) -> bool:
    return any(each.HasField("response_put") or _has_put(each.response_txn) for each in txn.responses)


class ForwardingLog:
    """Receives the forwarded requests on any thread, and keeps them only during an observation."""

    def __init__(self) -> None:
        self._running: dict[object, tuple[str, bytes]] = {}
        self._observations: dict[int, Forwarded] = {}

    def began(self, call: object, path: str, request: bytes) -> None:
        self._running[call] = path, request

    def ended(self, call: object, response: bytes) -> None:
        for each in list(self._observations.values()):
            each.add(*self._running[call], response)
        del self._running[call]

    def renewing(self, lease: int) -> None:
        for each in list(self._observations.values()):
            each.leases.add(lease)

    @contextmanager
    def observe(self) -> Iterator[Forwarded]:
        """Yield a record that is complete after the block, including the calls that were still running."""
        found = Forwarded()
        self._observations[id(found)] = found
        try:
            yield found
            running = self._running.copy()
            writes = [call for call, (path, _) in running.items() if not path.endswith(WAITING_CALLS)]
            poll(lambda: not any(call in self._running for call in writes), TIMEOUT, 0.01)
            for path, request in running.values():
                found.add(path, request, b"")
        finally:
            del self._observations[id(found)]
