"""Back up values in the old cluster that replication overwrites or deletes.

After a cutover, a client may still write directly to the old cluster. Replication from the new member can then
overwrite that write. The old cluster has acknowledged the write, so the value must not disappear silently.
"""

from __future__ import annotations

import json
from base64 import b64encode
from pathlib import Path
from typing import Any

from pyetcd.durable_files import append_line
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.client import ClusterClient
from pyetcd.remote_cluster.recent_errors import EXPECTED_ERRORS, ErrorTracker, describe_error

FILE_NAME = "replaced.jsonl"


class ReplacedKeys:
    """Appends one JSON line for each replaced value to the file ``replaced.jsonl`` in ``directory``."""

    def __init__(self, old_cluster: ClusterClient, directory: Path, troubles: ErrorTracker) -> None:
        self._old_cluster = old_cluster
        self._path = directory / FILE_NAME
        self._log = troubles.log
        self._saved_in_advance: dict[bytes, int] = {}  # the mod revision of each saved key

    def save_before_overwrite(self, kv: Any) -> None:
        """Save the KeyValue ``kv`` if another client wrote it. Raises OSError if the file cannot be written."""
        if self._old_cluster.identity.is_foreign(kv):
            self._append(kv)
            self._saved_in_advance[kv.key] = kv.mod_revision

    def save_after_overwrite(self, key: bytes, revision: int) -> None:
        """Back up the value that ``key`` had in the old cluster before replication overwrote the key at ``revision``.

        Replication often notices another client's write only after overwriting the value. This method therefore reads
        the value from the old cluster's history. If the backup fails, the method logs a warning with the key and the
        revision, so that the user can recover the value.
        """
        try:
            for kv in self._old_cluster.range(rpc.RangeRequest(key=key, revision=revision - 1)).kvs:
                if self._saved_in_advance.pop(key, None) != kv.mod_revision:
                    self._append(kv)
        except EXPECTED_ERRORS as error:
            self._log.warn(
                "mirror: replication overwrote a value that a client wrote directly to the old cluster, and the value "
                "could not be saved. To recover the value, read the key from the old cluster with 'etcdctl get --rev'",
                key=key.decode("utf-8", "backslashreplace"),
                revision=revision - 1,
                error=describe_error(error),
            )

    def _append(self, kv: Any) -> None:
        fields = {"revision": kv.mod_revision, "lease": kv.lease}
        fields |= {"key": b64encode(kv.key).decode(), "value": b64encode(kv.value).decode()}
        append_line(self._path, json.dumps(fields))
