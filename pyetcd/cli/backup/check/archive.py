"""Verifies a backup archive by reading every file and restoring some of its revisions.

The hash of each restored revision is compared with the hash that the cluster reported during the backup.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from typing import NamedTuple, TypeVar

from pyetcd.backup.archive import Archive, read_with_retries
from pyetcd.backup.change_file_format import read_writes
from pyetcd.backup.errors import ArchiveFileMissing, CorruptArchive, NotRestorable
from pyetcd.backup.file_names import BaseSnapshot, ChangeFile
from pyetcd.backup.gaps import Gap, find_gaps
from pyetcd.backup.key_index import KeyIndex, index_name
from pyetcd.backup.restore_point import open_restore_point
from pyetcd.backup.time_format import format_time
from pyetcd.backup.time_to_revision import describe_early_end
from pyetcd.cli.backup.check.findings import Findings
from pyetcd.cli.backup.restore_point import check_snapshot_revision, to_server_state
from pyetcd.command_line.plurals import pluralize
from pyetcd.pb.backup_pb2 import SourceHash
from pyetcd.server.serve_past_revision import in_memory
from pyetcd.state.mvcc.store import Store
from pyetcd.storage.bbolt.reader import CorruptBboltFile
from pyetcd.storage.bbolt.snapshot_file import read_status

T = TypeVar("T")
MAX_HASHES = 5
"""The maximum number of hashes to compare, spread over the archive. Each comparison restores a database in memory."""


class RecordedHash(NamedTuple):
    """A hash of the data at one revision, which the cluster's HashKV RPC returned during the backup.

    Attributes:
        timeline: The number of the timeline that contains the revision. A timeline is one sequence of revisions, and an
            archive can hold several timelines (see backup/file_names.py).
        source_hash: The HashKV result.
    """

    timeline: int
    source_hash: SourceHash


def check_archive(archive: Archive, findings: Findings) -> None:
    """Check the archive's snapshots, change files and hashes, and report each result to ``findings``.

    The files that retention deletes during the check are skipped. Raises ArchiveFileMissing if any other data
    disappears, and OSError if a file cannot be read.
    """
    hashes: list[RecordedHash] = []
    catalog = archive.catalog
    findings.report_step(pluralize(len(catalog.bases), "snapshot"), _check_snapshots(archive))
    findings.report_step(pluralize(len(catalog.changes), "change file"), _check_change_files(archive, hashes.append))
    gaps = find_gaps(catalog)
    for problem in (*archive.problems, *_check_indexes(archive), *_missing_files(archive, gaps)):
        findings.fail(problem)
    if catalog.absent.revisions != catalog.losses.revisions:
        findings.print_result("-", describe_early_end(archive))
    if not findings.failure_count:
        _compare_hashes(
            archive, [each for each in hashes if is_comparable(archive, each.source_hash, each.timeline)], findings
        )
    for gap in gaps:
        if not gap.is_file_loss:
            findings.print_result("gap", gap.cause)


def restore_with_retries(checked: Archive, restore: Callable[[Archive], T]) -> T:
    """Return the result of ``restore``. If retention interrupts it, repeat only that step and not the whole check.

    Raises CorruptArchive if the step was interrupted because a file was lost.
    """

    def attempt(archive: Archive) -> T:
        if archive is not checked and (problem := next(_missing_files(archive, find_gaps(archive.catalog)), None)):
            raise CorruptArchive(problem)
        return restore(archive)

    return read_with_retries(checked, attempt)


@contextmanager
def _skip_if_expired(archive: Archive, file: BaseSnapshot | ChangeFile) -> Iterator[None]:
    try:
        yield
    except ArchiveFileMissing:
        if not archive.has_expired(file):
            raise


def _missing_files(archive: Archive, gaps: list[Gap]) -> Iterator[str]:
    losses = archive.catalog.losses
    files: list[BaseSnapshot | ChangeFile] = [*losses.snapshots, *losses.empty_files]
    for file in files:
        yield f"{archive.path_of(file.name)} is missing"
    for span in losses.revisions:
        yield f"the change file with revisions {span.first} to {span.last} is missing"
    if not any(losses):  # The archive has no manifest, or the files were lost before the manifest was saved.
        yield from (f"{gap.cause} (after {format_time(gap.since)})" for gap in gaps if gap.is_file_loss)


def _check_indexes(archive: Archive) -> Iterator[str]:
    files: list[BaseSnapshot | ChangeFile] = [*archive.catalog.bases, *archive.catalog.changes]
    for name in map(index_name, files):
        try:
            if name in archive.sizes:
                with suppress(ArchiveFileMissing):  # An index is optional, and is deleted with its file.
                    KeyIndex(archive.storage.read(name), archive.path_of(name))
        except CorruptArchive as damage:
            yield f"{damage}. Delete this index, and the backup process will rebuild it"


def is_comparable(archive: Archive, source_hash: SourceHash, timeline: int = 0) -> bool:
    """Return whether the archive has all the revisions that are needed to recompute ``source_hash``.

    ``source_hash`` is a HashKV result from the backed-up cluster. If ``timeline`` is 0, the function uses the newest
    timeline (sequence of revisions) that contains ``source_hash.revision``.
    """
    try:
        return archive.catalog.plan_restore(source_hash.revision, timeline).base.compacted <= source_hash.compacted
    except NotRestorable:
        return False


def _compare_hashes(archive: Archive, hashes: list[RecordedHash], findings: Findings) -> None:
    if not hashes:
        findings.print_result(
            "-", "skipped the hash comparison: the archive does not contain a HashKV result from the cluster yet"
        )
        return
    chosen = hashes[:: -len(hashes) // MAX_HASHES]  # Evenly spaced, starting with the newest hash.
    matches = sum(_check_hash(archive, each, findings) for each in chosen)
    if findings.failure_count:
        return
    if matches:
        findings.print_result(
            "ok", f"the hashes of {matches} restored revisions match the hashes that the cluster reported"
        )
    else:
        findings.print_result("-", "skipped the hash comparison: retention deleted the revisions during the check")


def _check_snapshots(archive: Archive) -> Iterator[str]:
    for base in archive.catalog.bases:
        try:
            with _skip_if_expired(archive, base), archive.open_snapshot(base) as path:
                check_snapshot_revision(archive, base, path)
                read_status(str(path))
        except (CorruptBboltFile, CorruptArchive) as damage:
            yield str(damage)


def _check_change_files(archive: Archive, on_hash: Callable[[RecordedHash], object]) -> Iterator[str]:
    """Read every file of archived changes, and yield an error message for each corrupt file.

    These files also store the cluster's HashKV results. The function passes each result to ``on_hash``.
    """
    for changes in archive.catalog.changes:
        try:
            with _skip_if_expired(archive, changes):
                for path, block in archive.read_blocks(changes):
                    for source_hash in block.hashes:
                        on_hash(RecordedHash(changes.timeline, source_hash))
                    read_writes(block, path)
        except CorruptArchive as damage:
            yield str(damage)


def _check_hash(archive: Archive, recorded: RecordedHash, findings: Findings) -> bool:
    """Return whether the data restored from the archive matches a hash recorded from the source cluster.

    A mismatch or a failed restore is reported to ``findings``. A revision that has expired is not a failure.
    """
    source_hash = recorded.source_hash
    try:
        restored = restore_with_retries(archive, partial(_hash_unless_expired, recorded))
    except (CorruptArchive, CorruptBboltFile) as problem:
        findings.fail(f"cannot restore revision {source_hash.revision}: {problem}")
        return False
    if restored not in (None, source_hash.hash):
        findings.fail(
            f"hash mismatch at revision {source_hash.revision}: "
            f"the restored data has hash {restored}, but the cluster reported {source_hash.hash}"
        )
    return restored == source_hash.hash


def _hash_unless_expired(recorded: RecordedHash, archive: Archive) -> int | None:
    timeline, source_hash = recorded
    return restored_hash(archive, source_hash, timeline) if is_comparable(archive, source_hash, timeline) else None


def restored_hash(archive: Archive, source_hash: SourceHash, timeline: int = 0) -> int:
    """Restore the revision at which the cluster computed a hash, and return the hash of the restored data.

    Args:
        archive: The archive to restore from.
        source_hash: The cluster's HashKV result, which includes the revision and the compact revision.
        timeline: The number of the timeline (a separate sequence of revisions in the archive) to restore from.

    Raises:
        BackupError: If the revision is not in the archive, or if a required file is corrupt or missing.
        CorruptBboltFile: If the snapshot is not a valid bbolt database.
        OSError: If a file cannot be read.
    """
    with open_restore_point(archive, archive.catalog.plan_restore(source_hash.revision, timeline)) as found:
        # The hash depends on the compact revision, so use the compact revision that the cluster had.
        store = Store(in_memory(to_server_state(dataclasses.replace(found, compacted=source_hash.compacted))))
    store.load()
    restored = store.hash_kv(source_hash.revision).hash
    if restored != source_hash.hash and store.bump_rows.revs:
        store.bump_rows.revs.clear()  # pyetcd 0.1.0 did not index these rows, and its hashes remain in archives.
        if store.hash_kv(source_hash.revision).hash == source_hash.hash:
            return source_hash.hash
    return restored
