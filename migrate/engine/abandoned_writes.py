"""Remember the writes whose outcome is unknown, because a relay or a frozen member can deliver them at any time."""

from __future__ import annotations

import json
import os
import time
from collections.abc import Iterable
from contextlib import suppress
from hashlib import blake2b
from pathlib import Path
from threading import Lock
from typing import NamedTuple

from pyetcd.base.durable_files import write_atomically
from pyetcd.pb import kv_pb2 as kvpb
from pyetcd.pb import rpc_pb2 as rpc

from .operations import is_put, operation_key

MAX_REMEMBERED = 10_000


class Recipient(NamedTuple):
    """The URL to which writes were sent, and the ID of the member that responded there."""

    url: str
    member: int


class AbandonedWrites:
    """The checksums and recipients of the abandoned writes to one cluster. The class is thread-safe.

    A second file lists the writes in flight, which a killed process abandons. That file is not synced.

    Attributes:
        unanswered: The recipients that have not responded since they left a write unanswered, with the time of that.
        returned_at: The last time at which such a recipient responded again.
    """

    def __init__(self, directory: Path, cluster_name: str) -> None:
        self.unanswered: dict[Recipient, float] = {}
        self.returned_at = float("-inf")
        self._path = directory / f"{cluster_name}-abandoned.json"
        self._in_flight = directory / f"{cluster_name}-in-flight.jsonl"
        self._descriptor: int | None = None  # That file stays open while writes are in flight.
        self._checksums: list[str] = []
        self._lock = Lock()
        self._is_saved = True
        with suppress(OSError, ValueError, LookupError, TypeError):
            saved = json.loads(self._path.read_text())
            self._checksums = saved["checksums"]
            self.unanswered = {Recipient(*each): time.monotonic() for each in saved["unanswered"]}
        with suppress(OSError, ValueError, TypeError), self._in_flight.open() as file:
            for url, member, checksum in map(json.loads, file):
                self._checksums.append(checksum)
                self.unanswered[Recipient(url, member)] = time.monotonic()
                self._is_saved = False

    def __bool__(self) -> bool:
        return bool(self._checksums)

    def record_sent(self, recipient: Recipient, operations: list[rpc.RequestOp]) -> str:
        """Record a write before it is sent, and return its checksum."""
        puts = [(each.request_put.key, each.request_put.value) for each in operations if is_put(each)]
        checksum = _checksum(puts, map(operation_key, operations))
        line = f"{json.dumps([*recipient, checksum])}\n"
        with self._lock, suppress(OSError):
            if self._descriptor is None:
                self._descriptor = os.open(self._in_flight, os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o600)
            os.write(self._descriptor, line.encode())
        return checksum

    def record_outcomes(self, unknown: list[str], silent: Recipient | None) -> None:
        """Record that no write is in flight anymore. ``silent`` is the recipient if it has not responded in time."""
        with self._lock, suppress(OSError):
            if unknown:
                self._checksums, self._is_saved = (self._checksums + unknown)[-MAX_REMEMBERED:], False
            if silent is not None:
                self.unanswered[silent] = time.monotonic()
            self._close_file()
            if not self._is_saved:
                self._save()
            self._in_flight.unlink()

    def release(self, recipient: Recipient, asked_at: float) -> None:
        """Stop waiting for ``recipient``, unless it has left another write unanswered since the time ``asked_at``."""
        with self._lock, suppress(OSError):
            if self.unanswered.get(recipient, asked_at) < asked_at:
                self.returned_at = time.monotonic()
                del self.unanswered[recipient]
                self._save()

    def explains(self, transaction: list[kvpb.KeyValue]) -> bool:
        return bool(self) and _checksum_of_events(transaction) in self._checksums

    def claim(self, transaction: list[kvpb.KeyValue]) -> bool:
        """Return whether a transaction is an abandoned write. Each write arrives only once, so it is then forgotten."""
        with self._lock:
            if is_ours := self.explains(transaction):
                self._checksums.remove(_checksum_of_events(transaction))
            return is_ours

    def _close_file(self) -> None:
        descriptor, self._descriptor = self._descriptor, None
        if descriptor is not None:
            os.close(descriptor)

    def _save(self) -> None:
        self._is_saved = False
        write_atomically(self._path, json.dumps({"checksums": self._checksums, "unanswered": list(self.unanswered)}))
        self._is_saved = True


def _checksum_of_events(kvs: list[kvpb.KeyValue]) -> str:
    return _checksum([(kv.key, kv.value) for kv in kvs if kv.create_revision], (kv.key for kv in kvs))


def _checksum(puts: list[tuple[bytes, bytes]], keys: Iterable[bytes]) -> str:
    """Identify a transaction by its puts if it has any, because the deletion of a missing key causes no event."""
    digest = blake2b(b"put" if puts else b"delete", digest_size=8)
    for key, value in sorted(puts or [(key, b"") for key in keys]):
        digest.update(b"%d %d %b%b" % (len(key), len(value), key, value))
    return digest.hexdigest()
