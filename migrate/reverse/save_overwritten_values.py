"""Back up values that clients wrote directly to the old cluster after the cutover.

Replication from the new member can overwrite or delete such a value. The old cluster has acknowledged the client's
write, so the value must not disappear silently.
"""

from __future__ import annotations

import json
from base64 import b64encode
from pathlib import Path

from pyetcd.durable_files import append_line
from pyetcd.pb import kv_pb2 as kvpb

FILE_NAME = "replaced.jsonl"


class ReplacedKeys:
    """Backs up values in the old cluster that replication overwrites or deletes.

    Each value is appended as one JSON line to the file ``replaced.jsonl`` in ``directory``.
    """

    def __init__(self, directory: Path) -> None:
        self._path = directory / FILE_NAME

    def save(self, kvs: list[kvpb.KeyValue]) -> None:
        """Raises OSError if the file cannot be written."""
        if kvs:
            append_line(self._path, "\n".join(map(_as_line, kvs)))


def describe_undone_writes(count: int) -> list[str]:
    text = (
        f"Replication has undone changes that were not made on the primary (transactions: {count}). Any values that "
        f"clients wrote are saved in migrate/{FILE_NAME} in the data directory"
    )
    return [text] if count else []


def _as_line(kv: kvpb.KeyValue) -> str:
    encoded = {"key": b64encode(kv.key).decode(), "value": b64encode(kv.value).decode()}
    return json.dumps({"revision": kv.mod_revision, "lease": kv.lease, **encoded})
