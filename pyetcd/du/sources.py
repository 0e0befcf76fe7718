"""Recognizes the source of ``pyetcd du``, and reads a snapshot file or a stopped member."""

from __future__ import annotations

import errno
import fcntl
import os
import re
from argparse import Namespace
from pathlib import Path
from tempfile import TemporaryDirectory, gettempdir

from pyetcd.backup.compressed_snapshots import open_snapshot
from pyetcd.backup.errors import BackupError
from pyetcd.base.installation import require_rocksdb
from pyetcd.command_line.redact_args import without_url_passwords
from pyetcd.command_line.terminal import StatusLine
from pyetcd.du.database import CannotMeasure, Database, measure_backend, measure_file
from pyetcd.errors import DiskFailure
from pyetcd.remote_cluster.errors import ClusterError
from pyetcd.server.datadir.classify import DirKind, classify_directory
from pyetcd.server.datadir.errors import CannotReadMember
from pyetcd.server.datadir.etcd_directory import etcd_database_path
from pyetcd.server.datadir.offline_reader import copy_member
from pyetcd.storage.bbolt.reader import CorruptBboltFile
from pyetcd.storage.bbolt.snapshot_file import check_digest, has_digest
from pyetcd.storage.data_directory import DirectoryInUse

READ_ERRORS = (CannotMeasure, CannotReadMember, BackupError, ClusterError, DiskFailure, OSError)
_ENDPOINTS = re.compile(r"\s*(unixs?:|\w+://|[^/]*:\d+/?\s*(,|$))")
_EXPECTED = "Pass a client URL such as http://127.0.0.1:2379, a snapshot file or a data directory"
_RUNNING = "To measure a running member, pass its client URL"


def read_source(args: Namespace, progress: StatusLine) -> Database:
    """Measure the database that ``args.source`` names. Raises one of READ_ERRORS."""
    source: str = args.source
    if _ENDPOINTS.match(source) and not os.path.exists(source):
        from pyetcd.du.running_cluster import read_cluster  # The other sources do not need grpcio.

        return read_cluster(args, progress)
    try:
        return _read_path(source, args.wal_dir, progress)
    except PermissionError as error:
        raise CannotMeasure(
            f"cannot read {error.filename or source}: permission denied. Run the command as the owner of the data"
        ) from None
    except OSError as error:
        if error.errno not in (errno.ENOSPC, errno.EDQUOT):
            raise
        raise CannotMeasure(
            f"not enough space in {gettempdir()} for temporary copies from {source}. Set TMPDIR to a directory on a "
            "larger file system"
        ) from None
    except CorruptBboltFile as error:
        raise CannotMeasure(f"{source} is not an intact etcd database ({error}). {_EXPECTED}") from None


def _read_path(path: str, wal_dir: str, progress: StatusLine) -> Database:
    try:
        os.stat(path)
    except FileNotFoundError:
        raise CannotMeasure(f"{without_url_passwords(path)!r} does not exist. {_EXPECTED}") from None
    if os.path.isfile(path):
        return _read_file(path, path, progress)
    if not os.path.isdir(path):
        raise CannotMeasure(f"{path} is not a regular file. Save the snapshot in a file, and pass its path")
    found = classify_directory(path, wal_dir)
    if found.kind is DirKind.OFFICIAL:
        return _read_file(etcd_database_path(path), path, progress)
    if not found.has_member:
        raise CannotMeasure(found.error or f"{path} is not the data directory of a member. {_EXPECTED}")
    return _read_member(path, wal_dir, progress)


def _read_file(path: str, source: str, progress: StatusLine) -> Database:
    with open(path, "rb") as file:
        try:
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
        except BlockingIOError:
            raise CannotMeasure(f"{path} is in use by a running etcd server. {_RUNNING}") from None
        except OSError:  # The file system has no locks, so etcd cannot be using the file.
            pass
        progress.show("Checking the file")
        with open_snapshot(Path(path)) as plain:
            database = measure_file(str(plain), source, progress)
            if has_digest(str(plain)):
                check_digest(str(plain))
            return database


def _read_member(path: str, wal_dir: str, progress: StatusLine) -> Database:
    from pyetcd.server.offline_snapshot import apply_wal

    require_rocksdb()
    progress.show("Opening the data directory")
    try:
        with (
            TemporaryDirectory(prefix="pyetcd-") as scratch,
            copy_member(path, wal_dir, scratch) as (backend, contents),
        ):
            apply_wal(backend, contents)
            return measure_backend(backend, path, progress)
    except CannotReadMember as error:
        if isinstance(error.__context__, DirectoryInUse):
            raise CannotMeasure(f"{error.__context__}. {_RUNNING}") from None
        raise
