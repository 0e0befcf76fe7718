"""Generate a large archive without a cluster, with the files that the backup process would have left."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from random import Random

from pyetcd.backup.archive import Archive
from pyetcd.backup.change_file_format import encode, merge_files
from pyetcd.backup.file_names import BaseSnapshot, ChangeFile
from pyetcd.backup.key_index import build_index, index_name
from pyetcd.backup.recording.buffer import ChangeBuffer
from pyetcd.backup.recording.indexing import needs_index
from pyetcd.backup.recording.manifest_updater import ManifestUpdater
from pyetcd.backup.recording.merge_change_files import MAX_FILES
from pyetcd.backup.recording.retention import BASE_REVISIONS
from pyetcd.backup.storage.archive_metadata import lock_archive
from pyetcd.backup.storage.directory import DirectoryStorage
from pyetcd.backup.time_to_revision import RevisionTimestamp

from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.pb.kv_pb2 import Event, KeyValue
from pyetcd.server.datadir.state_at_revision import key_rows
from pyetcd.state.mvcc.backend import Bucket
from pyetcd.state.mvcc.compaction import FINISHED, SCHEDULED
from pyetcd.state.mvcc.revision import main_key
from pyetcd.storage.bbolt.snapshot_file import write_snapshot
from tests.backup.recorded import CLUSTER, NOON

KEYS, NAMESPACES, PER_SECOND, VALUE_BYTES = 20_000, 100, 50, 2000
COMPACTION_SECONDS = 300
DELETED_SHARE = 0.01
_TEMPLATE = json.dumps({"status": "%s", "spec": {f"setting-{number}": "default" * 7 for number in range(27)}})


def key_name(number: int) -> bytes:
    return b"/registry/pods/namespace-%02d/pod-%05d" % (number % NAMESPACES, number)


class _Cluster:
    """A cluster that writes JSON values to random keys. About a tenth of each value is random."""

    def __init__(self) -> None:
        self._random = Random(1)
        self._value_format = _TEMPLATE.encode()
        self._random_bytes = (VALUE_BYTES - len(_TEMPLATE)) // 2 + 1
        self.revision = KEYS + 1
        self.live = {key_name(number): (number + 2, number + 2, 1, self._value()) for number in range(KEYS)}
        """The create revision, the revision, the version and the value of each key."""

    def _value(self) -> bytes:
        return self._value_format % self._random.randbytes(self._random_bytes).hex().encode()

    def write(self, count: int) -> bytes:
        """Apply ``count`` revisions, and return their events as a serialized WatchResponse."""
        response = rpc.WatchResponse()
        for revision in range(self.revision + 1, self.revision + count + 1):
            event, key = response.events.add(), key_name(self._random.randrange(KEYS))
            kv, before = event.kv, self.live.pop(key, None)
            kv.key, kv.mod_revision = key, revision
            if before and self._random.random() < DELETED_SHARE:
                event.type = Event.DELETE
                continue
            entry = (before[0], revision, before[2] + 1) if before else (revision, revision, 1)
            kv.create_revision, _, kv.version, kv.value = self.live[key] = (*entry, self._value())
        self.revision += count
        return response.SerializeToString()

    def rows(self, bucket: str) -> Iterator[tuple[bytes, bytes]]:
        """Yield the rows of a snapshot that is compacted at the current revision."""
        if bucket == Bucket.META:
            yield from ((name, main_key(self.revision)) for name in (FINISHED, SCHEDULED))
        for key, (created, revision, version, value) in self.live.items() if bucket == Bucket.KEY else ():
            kv = KeyValue(key=key, create_revision=created, mod_revision=revision, version=version, value=value)
            yield main_key(revision), kv.SerializeToString()


def generate_archive(directory: Path, revisions: int) -> None:
    """Write an archive with this many revisions after the first snapshot.

    The files are merged and indexed, except those of the last MAX_FILES seconds. The last snapshot is as old as
    possible.
    """
    storage, cluster, seconds = DirectoryStorage(directory), _Cluster(), revisions // PER_SECOND
    buffer = ChangeBuffer(1, cluster.revision, RevisionTimestamp(NOON, cluster.revision))
    unmerged: list[tuple[ChangeFile, bytes]] = []
    with lock_archive(storage, CLUSTER):
        for second in range(seconds):
            moment = NOON + 1000 * second
            if second * PER_SECOND % BASE_REVISIONS == 0:
                base = BaseSnapshot(1, cluster.revision, cluster.revision, 0, moment)
                write_snapshot(directory / base.name, cluster.rows)
            body = cluster.write(PER_SECOND)
            buffer.add(moment + 1000, cluster.revision, body)
            buffer.record_mark(RevisionTimestamp(moment + 1000, cluster.revision))
            if second and second % COMPACTION_SECONDS == 0:
                buffer.record_compaction(cluster.revision - COMPACTION_SECONDS * PER_SECOND)
            cut = buffer.drain()
            assert cut is not None
            unmerged.append((cut[0], encode(cut[1])))
            if len(unmerged) == MAX_FILES or second >= seconds - MAX_FILES:
                merged = unmerged[0][0]._replace(last=cut[0].last, until=cut[0].until)
                storage.write_unsynced(merged.name, merge_files(data for _, data in unmerged))
                unmerged.clear()
        _add_indexes(Archive(storage))
        ManifestUpdater(storage).save()


def _add_indexes(archive: Archive) -> None:
    for file in (*archive.catalog.bases, *archive.catalog.changes):
        if needs_index(file, archive.sizes[file.name]):
            archive.storage.write_unsynced(index_name(file), build_index(archive, file, key_rows).data)
