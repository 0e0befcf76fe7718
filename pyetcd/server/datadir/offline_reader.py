"""Locks and reads the data directory of a stopped pyetcd or etcd member, without modifying the directory."""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

from pyetcd.base.file_checks import is_dir, is_file
from pyetcd.member.applier import CONSISTENT_INDEX
from pyetcd.server.datadir.classify import IMPORT_DIRECTORY, DirClassification, DirKind, classify_directory
from pyetcd.server.datadir.errors import CannotReadMember
from pyetcd.server.datadir.etcd_directory import EtcdDirectory, InUse, UnusableDirectory, etcd_database_path
from pyetcd.server.datadir.import_etcd import check_unchanged, copy_rows, import_path
from pyetcd.state.mvcc.backend import Bucket
from pyetcd.storage.bbolt.reader import CorruptBboltFile
from pyetcd.storage.data_directory import DirectoryInUse, lock, lock_directory
from pyetcd.storage.file_ops import FileOps
from pyetcd.storage.recovery import recover
from pyetcd.storage.replace_database import current_database
from pyetcd.storage.rocksdb_backend import RocksBackend
from pyetcd.storage.wal_reader import CorruptWal, WalContents, list_segments


@contextmanager
def lock_member(path: str, member: str) -> Iterator[None]:
    """Hold a member's lock file for the duration of the ``with`` block, as a running server does.

    The caller must already have locked the whole data directory with lock_directory().

    Args:
        path: The data directory.
        member: The member's directory inside the data directory.
    """
    # Without a lock file, there is nothing to lock. A server still cannot start, because it must first take the lock on
    # the data directory, which the caller holds.
    if not os.path.exists(os.path.join(member, "lock")):
        yield
        return
    fd = lock(path, member, os.O_RDONLY)
    try:
        yield
    finally:
        os.close(fd)


def wal_path(found: DirClassification, wal_dir: str) -> str:
    """Return the directory that contains the WAL of a pyetcd member. ``wal_dir`` is the value of --wal-dir."""
    if not wal_dir:
        return os.path.join(found.member, "wal")
    return os.path.join(wal_dir, IMPORT_DIRECTORY) if found.member == import_path(found.path) else wal_dir


@contextmanager
def copy_member(path: str, wal_dir: str, scratch: str) -> Iterator[tuple[RocksBackend, WalContents]]:
    """Yield a writable copy of a stopped member's database, and the WAL entries that the database lacks.

    The copy is in the directory ``scratch``. The data directory stays locked until the ``with`` block ends.

    Raises:
        CannotReadMember: If ``path`` contains no member, the member is running, or the member's files are corrupt,
            incomplete or conflicting.
        DiskFailure: If RocksDB cannot open or write the copy.
        OSError: If a file cannot be read or copied.
    """
    if not is_dir(path):
        raise CannotReadMember(f"{path} is not a directory. Pass the member's data directory as --data-dir")
    with ExitStack() as held:
        try:
            held.callback(os.close, lock_directory(path))
            found = classify_directory(path, wal_dir)
            if found.kind is DirKind.OFFICIAL:
                copy = _copy_etcd(found, wal_dir, scratch, held)
            else:
                copy = _copy_pyetcd(found, wal_dir, scratch, held)
        except (DirectoryInUse, InUse) as error:
            raise CannotReadMember(
                f"{error}. To take a snapshot of a running member, use 'etcdctl snapshot save'"
            ) from None
        except (UnusableDirectory, CorruptBboltFile, CorruptWal) as error:
            raise CannotReadMember(str(error)) from None
        yield copy


def _copy_etcd(
    found: DirClassification, wal_dir: str, scratch: str, held: ExitStack
) -> tuple[RocksBackend, WalContents]:
    member = held.enter_context(EtcdDirectory(found.path, wal_dir)).read()
    copy_rows(member.database, os.path.join(scratch, "rocks"), _NoProgress(), member.membership)
    backend = RocksBackend(os.path.join(scratch, "rocks"))
    held.callback(backend.abandon)
    return backend, member.contents


def _copy_pyetcd(
    found: DirClassification, wal_dir: str, scratch: str, held: ExitStack
) -> tuple[RocksBackend, WalContents]:
    if found.kind is DirKind.UNCLEAR:
        raise CannotReadMember(found.error)
    if not found.has_member:
        raise CannotReadMember(f"no member found in {found.path}. Check --data-dir and --wal-dir")
    held.enter_context(lock_member(found.path, found.member))
    if is_file(etcd_database_path(found.path)):
        check_unchanged(held.enter_context(EtcdDirectory(found.path, wal_dir)), found.member)
    state = current_database(os.path.join(found.member, "snap"))
    backend = RocksBackend(_link_database(state, os.path.join(scratch, "rocks")))
    held.callback(backend.abandon)
    applied = int.from_bytes(backend.get(Bucket.META, CONSISTENT_INDEX) or b"", "big")
    return backend, _recover_copy(wal_path(found, wal_dir), os.path.join(scratch, "wal"), applied)


def _link_database(source: str, target: str) -> str:
    """Copy the RocksDB directory ``source`` to ``target``, and return ``target``.

    Table files are not copied but symbolically linked, which is safe because RocksDB never modifies a table file.
    """
    os.mkdir(target)
    for name in os.listdir(source):
        if name.endswith(".sst"):
            os.symlink(os.path.abspath(os.path.join(source, name)), os.path.join(target, name))
        elif not name.startswith("LOG"):
            shutil.copyfile(os.path.join(source, name), os.path.join(target, name))
    return target


def _recover_copy(source: str, target: str, applied: int) -> WalContents:
    """Copy the WAL in ``source`` to ``target``, run crash recovery on the copy, and return the WAL's contents.

    Recovery can modify only the last segment, so the earlier segments are symbolically linked instead of copied.
    """
    os.mkdir(target)
    *earlier, last = (segment.path for segment in list_segments(source))
    for path in earlier:
        os.symlink(os.path.abspath(path), os.path.join(target, os.path.basename(path)))
    shutil.copy(last, target)
    os.chmod(os.path.join(target, os.path.basename(last)), 0o600)
    try:
        return recover(target, applied, FileOps(durable=False))
    except CorruptWal as error:
        raise CorruptWal(str(error).replace(target, source)) from None


class _NoProgress:
    """A listener that ignores the progress updates from ``copy_rows``."""

    def checked(self, in_use: int) -> None: ...
    def copied(self, size: int) -> None: ...
