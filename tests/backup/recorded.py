"""Write real archives of a simulated cluster, whose state at every revision is known."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path

from pyetcd.backup.file_names import BaseSnapshot
from pyetcd.backup.recording.buffer import ChangeBuffer
from pyetcd.backup.recording.change_file_writer import ChangeFileWriter
from pyetcd.backup.recording.manifest_updater import ManifestUpdater
from pyetcd.backup.storage.archive_metadata import lock_archive
from pyetcd.backup.storage.directory import DirectoryStorage
from pyetcd.backup.storage.encrypted import with_decryption
from pyetcd.backup.time_to_revision import RevisionTimestamp

from pyetcd.cli.backup.build_base_snapshot import build_snapshot
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.pb.kv_pb2 import Event, KeyValue
from pyetcd.state.mvcc.backend import Bucket
from pyetcd.state.mvcc.compaction import SCHEDULED
from pyetcd.state.mvcc.key_value_codec import encode_tombstone
from pyetcd.state.mvcc.revision import main_key, pack, to_key
from pyetcd.storage.bbolt.snapshot_file import write_snapshot

CLUSTER = 0xCDF8
NOON = 1_800_000_000_000
"""The start time of the simulated cluster, as Unix time in milliseconds."""
State = dict[bytes, KeyValue]
Write = tuple[bytes, bytes | None]
"""A key and its new value. A value of None deletes the key."""


@dataclass
class Source:
    """A simulated cluster. ``events``, ``states`` and ``times`` (in milliseconds) are indexed by revision."""

    now: int = NOON
    events: list[list[Event]] = field(default_factory=lambda: [[], []])
    states: list[State] = field(default_factory=lambda: [{}, {}])
    times: list[int] = field(default_factory=lambda: [NOON, NOON])

    @property
    def revision(self) -> int:
        return len(self.events) - 1

    def write(self, writes: Sequence[Write]) -> None:
        """Apply a transaction. A transaction that changes nothing does not create a revision."""
        revision, state, events = self.revision + 1, dict(self.states[-1]), list[Event]()
        for key, value in writes:
            before = state.pop(key, None)
            if value is not None:
                create, version = (before.create_revision, before.version + 1) if before else (revision, 1)
                state[key] = KeyValue(
                    key=key, value=value, create_revision=create, mod_revision=revision, version=version
                )
                events.append(Event(kv=state[key]))
            elif before:
                events.append(Event(type=Event.DELETE, kv=KeyValue(key=key, mod_revision=revision)))
        if events:
            self.events.append(events)
            self.states.append(state)
            self.times.append(self.now)

    def snapshot(self, path: Path, compacted: int) -> None:
        """Write the snapshot file that the Maintenance.Snapshot RPC would return."""
        write_snapshot(path, lambda bucket: iter(self._rows(bucket, compacted)))

    def _rows(self, bucket: str, compacted: int) -> list[tuple[bytes, bytes]]:
        if bucket == Bucket.META:
            return [(SCHEDULED, main_key(compacted))] if compacted else []
        return self.key_rows(compacted) if bucket == Bucket.KEY else []

    def key_rows(self, compacted: int = 0, last: int = 0) -> list[tuple[bytes, bytes]]:
        """Return the rows of the ``key`` bucket up to revision ``last``, except the rows that compaction removed."""
        kept = {kv.SerializeToString() for kv in self.states[compacted].values()}
        rows = []
        for revision, events in enumerate(self.events[: (last or self.revision) + 1]):
            for sub, event in enumerate(events):
                deleted = event.type == Event.DELETE
                body = encode_tombstone(event.kv.key) if deleted else event.kv.SerializeToString()
                if revision > compacted or body in kept:
                    rows.append((to_key(pack(revision, sub, deleted)), body))
        return rows


class Recording:
    """Writes an archive of ``source``. The test calls each step that the backup process would run."""

    def __init__(self, source: Source, folder: Path, key: bytes = b"") -> None:
        self.source = source
        with lock_archive(DirectoryStorage(folder), CLUSTER, key):
            self.storage = with_decryption(DirectoryStorage(folder), key, DirectoryStorage(folder.parent))
        self.writer = ChangeFileWriter(self.storage, lambda _: None)
        self.compacted = 0
        self.buffer = ChangeBuffer(1, source.revision, RevisionTimestamp(source.now, source.revision))
        self.buffer.record_leases({}, (), is_full_list=True)
        self.base()
        self.manifest_updater = ManifestUpdater(self.storage)
        self.manifest_updater.save()

    def stop(self) -> None:
        """Save the manifest, as a clean shutdown would."""
        self.manifest_updater.refresh(is_stopped=True)
        self.manifest_updater.save()

    def new_timeline(self, source: Source, *, is_restored: bool) -> None:
        """Start a new timeline, as after a restore of the source or else after a change of the clock."""
        self.write(ends=True)
        mark = RevisionTimestamp(
            *((self.buffer.start_mark.timestamp, 0) if is_restored else (source.now, source.revision))
        )
        self.source, self.buffer = source, ChangeBuffer(self.buffer.timeline + 1, source.revision, mark)
        self.buffer.record_leases({}, (), is_full_list=True)
        self.base()

    def base(self, auth_state: int = 2) -> None:
        """Add a base snapshot of the current revision to the archive."""
        incoming = self.storage.temp_path("base")
        self.source.snapshot(incoming, self.compacted)
        revision = self.source.revision
        self.storage.move_in(
            incoming, BaseSnapshot(self.buffer.timeline, revision, self.compacted, auth_state, self.source.now).name
        )

    def build_base(self, base: BaseSnapshot, target: Path) -> int:
        """Build a snapshot from the archive's files, as retention would, but in this process."""
        return build_snapshot(self.storage, base.timeline, base.revision, base.timestamp, target)

    def hear(self) -> None:
        """Buffer all new changes, as the watch would."""
        for revision in range(self.buffer.last + 1, self.source.revision + 1):
            body = rpc.WatchResponse(events=self.source.events[revision]).SerializeToString()
            self.buffer.add(self.source.now, revision, body)

    def ask(self) -> None:
        """Record the source's current revision, as polling would."""
        self.buffer.record_mark(RevisionTimestamp(self.source.now, self.source.revision))

    def write(self, *, ends: bool = False) -> None:
        """Write the buffered data to the archive."""
        self.writer.write(self.buffer, is_final=ends)

    def second(self, *writes: Write) -> None:
        """Advance the clock by one second, apply a transaction, and write it to the archive."""
        self.source.now += 1000
        self.source.write(writes)
        self.hear()
        self.ask()
        self.write()

    def lose(self, compacted: int) -> None:
        """Resume from a new base snapshot, as if the source had compacted revisions before the watch received them."""
        self.write(ends=True)
        self.compacted = compacted
        self.buffer = ChangeBuffer(self.buffer.timeline, compacted, self.buffer.start_mark)
        self.buffer.record_leases({}, (), is_full_list=True)
        self.base()


def record_five_seconds(folder: Path) -> Recording:
    """Return a backup in which revision N + 1 was written N seconds after NOON, up to second 5."""
    made = Recording(Source(), folder)
    for number in range(5):
        made.second((b"a", b"%d" % number))
    return made
