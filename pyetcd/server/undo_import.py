"""Converts an imported data directory back to etcd's format, with the writes that pyetcd has accepted.

The member keeps its IDs, its Raft term, its vote and its uncommitted entries, so it can rejoin a running cluster.
etcd cannot start until the new database takes the place of the directory member/snap/db. Until then, pyetcd's data is
unchanged, so an interrupted conversion can be repeated. Afterward, pyetcd does not start on its own copy.
"""

import os
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

from pyetcd.consensus.raft.wal_records import with_min_term
from pyetcd.member.applier import CONF_STATE, CONSISTENT_INDEX, TERM
from pyetcd.server.bootstrap import identity
from pyetcd.server.datadir.classify import DirKind, classify_directory
from pyetcd.server.datadir.errors import CannotReadMember
from pyetcd.server.datadir.etcd_directory import etcd_database_path, etcd_wal_path
from pyetcd.server.datadir.hide_from_etcd import hide_from_etcd, snapshot_files, unused_path
from pyetcd.server.datadir.import_etcd import import_path
from pyetcd.server.datadir.offline_reader import copy_member, wal_path
from pyetcd.server.datadir.offline_wal import write_wal_after
from pyetcd.server.datadir.origin import DirectoryOrigin, read_origin
from pyetcd.server.datadir.raft_members import RaftSnapshot
from pyetcd.server.datadir.state_at_revision import publish_snapshot
from pyetcd.server.offline_snapshot import apply_committed
from pyetcd.server.peers.snapshot_sender import with_storage_version
from pyetcd.state.cluster.membership import CLUSTER_VERSION_KEY, DOWNGRADE_KEY, Membership
from pyetcd.state.cluster.v2_store import encode_v2_store
from pyetcd.state.mvcc.backend import Bucket
from pyetcd.storage.bbolt.reader import BboltReader
from pyetcd.storage.bbolt.snapshot_file import DIGEST_BYTES
from pyetcd.storage.data_directory import create_directory
from pyetcd.storage.file_ops import FileOps
from pyetcd.storage.rocksdb_backend import RocksBackend
from pyetcd.storage.wal_reader import SnapshotRecord, WalContents, list_segments

STAGING, UNDONE = "undo-import", ".undone"


class UndoneImport(NamedTuple):
    """``cluster_version`` is "" for a single node, and ``leftovers`` has the new paths of pyetcd's directories."""

    revision: int
    cluster_version: str
    leftovers: list[str]


def undo_import(data_dir: str, wal_dir: str) -> UndoneImport | None:
    """Write etcd's files for the stopped member in ``data_dir``. Return None if etcd can already start there.

    Raises CannotReadMember if the member is running, is corrupt or was not imported. Raises DiskFailure or OSError if
    a file cannot be read or written.
    """
    found = classify_directory(data_dir, wal_dir)
    if found.kind is DirKind.OFFICIAL:
        return None
    if found.has_member and found.member != import_path(data_dir):
        raise CannotReadMember(
            f"{data_dir} was not imported from etcd. To move its data to etcd, run 'pyetcd snapshot save', and restore "
            "the file with etcdutl"
        )
    files = FileOps()
    with (
        TemporaryDirectory(prefix="pyetcd-") as scratch,
        copy_member(data_dir, wal_dir, scratch) as (backend, contents),
    ):
        machine = apply_committed(backend, contents)
        membership = machine.membership
        if membership.members.keys() == {identity(contents)[0]}:
            _forget_version(membership)
        elif read_origin(found.member) is not DirectoryOrigin.VERIFIED:
            raise CannotReadMember(
                f"the member list in {data_dir} is from an early version of pyetcd, and has not been verified. Start "
                "this version on the directory once, or replace the member with a new etcd member"
            )
        hide_from_etcd(data_dir, wal_dir, found.member, files)
        _write_etcd_files(data_dir, wal_dir, backend, contents, membership, files)
        own = [found.member, wal_path(found, wal_dir)] if wal_dir else [found.member]
        return UndoneImport(machine.store.revision, membership.version, [_set_aside(each, files) for each in own])


def _forget_version(membership: Membership) -> None:
    """Let any etcd release start. pyetcd has raised the cluster version, and a single node sets it again by itself."""
    membership.version = ""
    for key in (CLUSTER_VERSION_KEY, DOWNGRADE_KEY):
        membership.backend.delete(Bucket.CLUSTER, key)


def _write_etcd_files(
    data_dir: str, wal_dir: str, backend: RocksBackend, contents: WalContents, membership: Membership, files: FileOps
) -> None:
    database, wal = etcd_database_path(data_dir), etcd_wal_path(data_dir, wal_dir)
    snap = os.path.dirname(database)
    for path in _raft_files(snap, wal):  # etcd's own files are hidden, so these are from an interrupted conversion.
        files.remove(path)
    with _staging(snap) as new_snap, _staging(wal) as new_wal:
        new_database = os.path.join(new_snap, "db")
        _write_database(backend, membership, new_database)
        _write_wal(backend, contents, membership, os.path.join(new_wal, "wal"), snap, files)
        for segment in list_segments(os.path.join(new_wal, "wal")):
            files.rename(segment.path, os.path.join(wal, os.path.basename(segment.path)))
        files.sync_directory(wal)
        if os.geteuid() == 0:  # With sudo, the files must still belong to the user that runs etcd.
            owner = os.stat(data_dir)
            for path in (os.path.dirname(snap), snap, wal, new_database, *_raft_files(snap, wal)):
                os.chown(path, owner.st_uid, owner.st_gid)
        shutil.rmtree(database)
        files.rename(new_database, database)
        files.sync_directory(snap)


def _raft_files(snap: str, wal: str) -> list[str]:
    return [*snapshot_files(snap), *(each.path for each in list_segments(wal))]


@contextmanager
def _staging(parent: str) -> Iterator[str]:
    """Yield an empty directory on the file system of ``parent``."""
    directory = os.path.join(parent, STAGING)
    shutil.rmtree(directory, ignore_errors=True)
    create_directory(directory, exist_ok=False)
    try:
        yield directory
    finally:
        shutil.rmtree(directory, ignore_errors=True)


def _write_database(backend: RocksBackend, membership: Membership, path: str) -> None:
    backend.put(Bucket.META, CONF_STATE, membership.conf_state_json())
    backend.commit()
    publish_snapshot(with_storage_version(backend.snapshot().rows, membership.version), Path(path))
    os.truncate(path, os.path.getsize(path) - DIGEST_BYTES)
    with BboltReader(path) as reader:
        reader.check()


def _write_wal(
    backend: RocksBackend, contents: WalContents, membership: Membership, directory: str, snap: str, files: FileOps
) -> None:
    applied, term = (int.from_bytes(backend.get(Bucket.META, key) or b"") for key in (CONSISTENT_INDEX, TERM))
    base = RaftSnapshot(SnapshotRecord(applied, term, membership.conf_state()), encode_v2_store(membership))
    state = with_min_term(contents.hard_state._replace(commit=applied), term)
    entries = [entry for entry in contents.entries if entry.index > applied]
    # etcd opens only a segment whose name has an index that is not above that of its snapshot.
    write_wal_after(base, entries, state, contents.metadata, directory, snap, files, named_index=0)


def _set_aside(directory: str, files: FileOps) -> str:
    target = unused_path(directory + UNDONE)
    files.rename(directory, target)
    files.sync_directory(os.path.dirname(os.path.abspath(directory)))
    return target
