"""Copy a source cluster that has no Snapshot RPC, by reading all keys page by page at one revision.

DATA_DIR/migrate/pages.sqlite holds the keys that have been read, and the key at which to resume.

The copy lacks the password hashes, the order of keys within a transaction, and all history before the copied revision.
The new pyetcd member treats that missing history as compacted.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any

import grpc
from pyetcd.pb import kv_pb2 as kv
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.client import RANGE, ClusterClient, is_compacted
from pyetcd.remote_cluster.kine import HEALTH_KEY
from pyetcd.remote_cluster.pages import read_pages
from pyetcd.remote_cluster.progress_meter import Progress
from pyetcd.remote_cluster.snapshot import MAX_DOWNLOADS

from ..errors import MigrateError, copies_overtaken

SCHEMA = """
CREATE TABLE IF NOT EXISTS kv (mod INTEGER, number INTEGER, body BLOB, PRIMARY KEY (mod, number)) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS place (name TEXT PRIMARY KEY, value BLOB);
"""


class RangeCopy:
    """An SQLite file with the keys that have been copied from the source cluster so far.

    The file also stores the position of the copy, so that ``read`` can resume after an interruption.
    """

    def __init__(self, path: Path) -> None:
        path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        self._db = sqlite3.connect(path)
        self._db.executescript(SCHEMA)

    @property
    def revision(self) -> int:
        """The revision at which all keys are read from the source cluster, or 0 before the first read."""
        return int(self._read_position("revision") or 0)

    def read(self, source: ClusterClient, progress: Progress) -> None:
        """Read the remaining keys from the source cluster, and save each page in this object's SQLite file.

        All pages are read at one revision. If the source compacts that revision, the copy starts over. Raises
        MigrateError after MAX_DOWNLOADS attempts, and ClusterUnavailable or grpc.RpcError if a read fails.
        """
        for _ in range(MAX_DOWNLOADS):
            try:
                self._read_remaining(source, progress)
                return
            except grpc.RpcError as error:
                if not is_compacted(error):
                    raise
                self.clear()
        raise copies_overtaken(MAX_DOWNLOADS)

    def _read_remaining(self, source: ClusterClient, progress: Progress) -> None:
        if (next_key := self._next_key()) is None:
            return
        read = partial(source.call, RANGE, decode=rpc.RangeResponse.FromString, timeout=30.0)
        for response in read_pages(read, next_key, revision=lambda: self.revision):
            size = response.ByteSize()
            self._save_page(response)
            remaining = response.count - len(response.kvs)
            progress.add(size, size + remaining * size // max(len(response.kvs), 1))

    def rows(self) -> Iterator[tuple[int, int, bytes]]:
        """Yield each copied key as (main revision, sub revision, serialized KeyValue), in revision order.

        The main revision is the key's mod revision. Range responses have no sub revisions, so the method numbers the
        keys of each main revision from 0.
        """
        main = sub = 0
        for mod, body in self._db.execute("SELECT mod, body FROM kv ORDER BY mod, number"):
            sub = sub + 1 if mod == main else 0
            main = mod
            yield main, sub, body

    def lease_ids(self) -> set[int]:
        """Return the IDs of the leases to which the copied keys are attached."""
        return {kv.KeyValue.FromString(body).lease for (body,) in self._db.execute("SELECT body FROM kv")} - {0}

    def clear(self) -> None:
        """Delete all saved keys and the resume position, so that the copy starts over."""
        with self._db:
            self._db.execute("DELETE FROM kv")
            self._db.execute("DELETE FROM place")

    def close(self) -> None:
        self._db.close()

    def _next_key(self) -> bytes | None:
        """Return the key at which the next page begins, or None after the last page."""
        found = self._read_position("next")
        return b"\0" if found is None else found or None

    def _read_position(self, name: str) -> Any:
        found = self._db.execute("SELECT value FROM place WHERE name = ?", (name,)).fetchone()
        return None if found is None else found[0]

    def _save_page(self, response: rpc.RangeResponse) -> None:
        """Save the keys of one Range response and the key at which to resume, in a single SQLite transaction."""
        number = int(self._read_position("count") or 0)
        rows = [(each.mod_revision, number + n, serialize_with_defaults(each)) for n, each in enumerate(response.kvs)]
        next_key = response.kvs[-1].key + b"\0" if response.more else b""
        position = {
            "revision": self.revision or response.header.revision,
            "next": next_key,
            "count": number + len(rows),
        }
        with self._db:
            self._db.executemany("INSERT INTO kv VALUES (?, ?, ?)", rows)
            self._db.executemany("INSERT OR REPLACE INTO place VALUES (?, ?)", position.items())


def require_complete_listing(source: ClusterClient) -> None:
    """Raise MigrateError if the migration source is a kine server that cannot list all of its keys.

    Older versions of kine silently omit keys when a client requests the entire key range.
    """
    if source.is_kine and source.range(rpc.RangeRequest(key=HEALTH_KEY)).kvs:
        first = source.range(rpc.RangeRequest(key=b"\0", range_end=b"\0", limit=1, keys_only=True))
        if not first.kvs:
            raise MigrateError(
                "the source runs a kine version that cannot list all keys. Start kine 0.17 or later on the source's "
                "SQL database, and pass the URL of that newer kine server to --from"
            )


def serialize_with_defaults(key_value: kv.KeyValue) -> bytes:
    """Serialize a KeyValue, and fill in the two fields that some etcd-compatible servers omit.

    A missing create revision is set to the key's mod revision. A missing version is set to 1.
    """
    if not (key_value.create_revision and key_value.version):
        key_value.create_revision = key_value.create_revision or key_value.mod_revision
        key_value.version = key_value.version or 1
    return key_value.SerializeToString()
