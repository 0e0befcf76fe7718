"""Save the values of other clients that replication overwrites or deletes, because a cluster has acknowledged them."""

from __future__ import annotations

import json
import os
from base64 import b64encode
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from pyetcd.base.durable_files import sync_directory
from pyetcd.pb import kv_pb2 as kvpb

FILE_NAME = "replaced.jsonl"
MAX_REMEMBERED = 50_000


class ReplacedKeys:
    """Appends each value as one JSON line to a file in ``directory``. ``count`` is the number of lines."""

    def __init__(self, directory: Path) -> None:
        self.path = directory / FILE_NAME
        self.count = 0
        self._saved: set[tuple[bytes, int]] = set()  # The recent values, which a retry must not repeat.
        with suppress(OSError), self.path.open("rb") as file:
            self.count = sum(1 for _ in file)

    def save(self, kvs: Iterable[kvpb.KeyValue]) -> None:
        """Return when the values are on disk. Raises OSError."""
        if not (new := [kv for kv in kvs if (kv.key, kv.mod_revision) not in self._saved]):
            return
        with open(os.open(self.path, os.O_RDWR | os.O_CREAT | os.O_APPEND, 0o600), "ab") as file:
            if (size := file.tell()) and os.pread(file.fileno(), 1, size - 1) != b"\n":  # A write was interrupted.
                file.write(b"\n")
            file.writelines(f"{_as_line(kv)}\n".encode() for kv in new)
            file.flush()
            os.fsync(file.fileno())
        if not size:
            sync_directory(self.path.parent)
        if len(self._saved) > MAX_REMEMBERED:
            self._saved.clear()
        self._saved.update((kv.key, kv.mod_revision) for kv in new)
        self.count += len(new)


def describe_undone_writes(count: int) -> list[str]:
    text = (
        f"Replication has undone changes that were not made on the primary (transactions: {count}). Any values that "
        f"clients wrote are saved in migrate/{FILE_NAME} in the data directory"
    )
    return [text] if count else []


def _as_line(kv: kvpb.KeyValue) -> str:
    encoded = {"key": b64encode(kv.key).decode(), "value": b64encode(kv.value).decode()}
    return json.dumps({"revision": kv.mod_revision, "lease": kv.lease, **encoded})
