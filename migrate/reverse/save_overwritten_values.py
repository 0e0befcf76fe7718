"""Back up values that clients wrote directly to the old cluster after the cutover.

Replication from the new member can overwrite or delete such a value. The old cluster has acknowledged the client's
write, so the value must not disappear silently.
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
    """Backs up values in the old cluster that replication overwrites or deletes.

    Each value is appended as one JSON line to the file ``replaced.jsonl`` in ``directory``.
    """

    def __init__(self, old_cluster: ClusterClient, directory: Path, errors: ErrorTracker) -> None:
        self._old_cluster = old_cluster
        self._path = directory / FILE_NAME
        self._log = errors.log
        self._saved_in_advance: dict[bytes, int] = {}  # the mod revision of each saved key

    def save_before_overwrite(self, kv: Any) -> None:
        """Back up the KeyValue ``kv`` from the old cluster if it was written by a client, not by replication.

        Raises OSError if the backup file cannot be written.
        """
        if self._old_cluster.identity.is_external(kv):
            self._append(kv)
            self._saved_in_advance[kv.key] = kv.mod_revision

    def save_after_overwrite(self, key: bytes, revision: int) -> None:
        """Back up a value of ``key`` after replication has overwritten that value in the old cluster.

        A client may still write to the old cluster after the cutover. Replication often detects such a write only after
        it has overwritten the client's value. ``revision`` is the revision at which the value was overwritten in the
        old cluster, so this method reads the value at ``revision - 1``.

        If the backup fails, the method logs a warning that tells the user how to recover the value.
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
