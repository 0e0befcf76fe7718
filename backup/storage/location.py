"""Build the Storage for an ARCHIVE argument, which is a path or a URL."""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from importlib.util import find_spec
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from pyetcd.base.installation import install_command

from ..errors import BackupError
from .archive_metadata import check_archive_matches, create_cipher, lock_archive, require_metadata
from .directory import DirectoryStorage
from .encrypted import EncryptedStorage, with_decryption
from .spool import Spool
from .spool_directory import SpoolDirectory, default_spool
from .storage import Storage

if TYPE_CHECKING:
    from pyetcd.remote_cluster.recent_errors import ErrorTracker

    from .bucket.bucket import BucketStorage

SCHEMES = ("s3://", "gs://", "az://")
LOCATIONS = "a directory, s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX"
_REMOTE = re.compile(r"([\w.-]+@)?([\w.-]+|\[[\w:]+\]):|(s3|gs|az|https?)//|\\\\", re.IGNORECASE)
"""Matches the start of a mistyped URL, of an scp or restic address, or of a Windows network path."""
_TIME_OF_DAY = re.compile(r"[\w.-]*(?<![.\d])\d\d:\d\d(?!\d)")


class WritableArchive(NamedTuple):
    """The storage objects through which a backup process writes to a locked archive.

    If the archive is a directory, new files are written to it directly. If the archive is a bucket, new files are first
    written to a local queue, and are uploaded in the background.

    Attributes:
        archive: The storage of the directory or the bucket.
        write_target: The storage to write new files to. This is ``archive`` for a directory, and the queue for a
            bucket.
        spool: The local upload queue, or None for a directory.
        finish_uploads: A function that waits for the remaining uploads at shutdown, and returns whether all files were
            uploaded.
    """

    archive: Storage
    write_target: Storage
    spool: Spool | None = None
    finish_uploads: Callable[[], bool] = lambda: True


class ArchiveLocation:
    """An archive location, which is a directory or a bucket URL.

    Args:
        name: The path or the URL.
        key: The encryption key, or empty for no encryption.
        spool: The local directory that holds files until they are uploaded or encrypted. Empty selects the default.
        notify: Called with a message when this process has to wait for the archive's lock.

    Raises:
        BackupError: If the location or the bucket settings are invalid, or if ``name`` is a URL and the obstore package
            is not installed.
        OSError: If a directory cannot be listed, or the bucket client cannot be created.
    """

    def __init__(self, name: str, key: bytes = b"", spool: str = "", notify: Callable[[str], object] = print) -> None:
        name = name if "://" in name else local_path(name)
        self.name = name.rstrip("/") if "://" in name else os.path.abspath(name)
        self.key = key
        self._local = SpoolDirectory(Path(local_path(spool)) if spool else default_spool(self.name))
        self._bucket = _bucket(self.name, self._local, notify) if "://" in name else None
        self._files: Storage = self._bucket or DirectoryStorage(Path(name))

    @property
    def directory(self) -> Path | None:
        """The archive's directory, or None for a bucket."""
        return None if self._bucket else Path(self.name)

    def open_for_reading(self) -> Storage:
        """Open the archive for reading.

        Raises:
            ArchiveMismatch: If the location holds no archive, or if the archive has an unsupported format.
            CorruptArchive: If ``archive.json`` is corrupt or is missing from an existing archive.
            EncryptionKeyError: If the encryption key is missing or wrong, or is given for an unencrypted archive.
            OSError: If the location cannot be read.
        """
        return with_decryption(self._files, self.key, self._local)

    def check_matches(self, cluster_id: int | None = None) -> None:
        """Check that the location is empty, or holds an archive that matches the encryption key and ``cluster_id``.

        Raises the same errors as ``check_archive_matches``.
        """
        check_archive_matches(self._files, cluster_id, self.key)

    @contextmanager
    def open_for_writing(
        self, cluster_id: int, spool_bytes: int, errors: ErrorTracker, on_lock_lost: Callable[[], object]
    ) -> Iterator[WritableArchive]:
        """Lock the archive for the duration of a ``with`` block, and yield the storage objects to write to.

        Args:
            cluster_id: The ID of the cluster that is being backed up.
            spool_bytes: The size limit of the local upload queue in bytes.
            errors: The tracker to which failed uploads are reported.
            on_lock_lost: Called if this process loses its lock on a bucket.

        Raises:
            ArchiveInUse: If another process holds the lock.
            ArchiveMismatch: If the location holds unrelated files, another cluster's archive or an unsupported format.
            CorruptArchive: If ``archive.json`` is corrupt or is missing from an existing archive.
            EncryptionKeyError: If the encryption key does not match the archive.
        """
        with self._lock_archive(cluster_id):
            archive = self.open_for_reading()
            if self._bucket is None:
                yield WritableArchive(archive, archive)
                return
            from .bucket.uploader import Uploader

            cipher = create_cipher(self._bucket, require_metadata(self._bucket), self.key)
            spool = Spool(self._bucket, self._local, spool_bytes, cipher)
            write_target = EncryptedStorage(spool, cipher, self._local) if cipher else spool
            uploader = Uploader(spool, self._bucket.lock, errors, on_lock_lost)
            with uploader.running():
                yield WritableArchive(archive, write_target, spool, uploader.finish)

    @contextmanager
    def _lock_archive(self, cluster_id: int) -> Iterator[None]:
        self.check_matches(cluster_id)
        with ExitStack() as held:
            if self._bucket or self.key:
                held.enter_context(self._local.locked())
            metadata = held.enter_context(lock_archive(self._files, cluster_id, self.key))
            if self._bucket:
                self._local.assign_to(metadata)
            yield


def local_path(text: str) -> str:
    """Return the path of a directory, with ``~`` expanded.

    Raises BackupError if ``text`` is empty or looks like a mistake, such as a mistyped URL or an unexpanded shell
    variable. The path of an existing directory that is not empty is always accepted.
    """
    if os.path.isdir(text) and os.listdir(text):
        return text
    path = os.path.expanduser(text)
    if not path.strip():
        raise BackupError("the archive location is empty. Pass a directory or a bucket URL")
    if path.startswith(("~", "$")):
        raise BackupError(
            f"invalid location {text}: the shell did not expand the leading '{path[0]}'. Pass the full path"
        )
    if _REMOTE.match(path) and not _TIME_OF_DAY.match(path):
        shown = re.sub(r"[^/]*@", "USER@", text, count=1)  # The part before @ can contain a password.
        raise BackupError(
            f"unsupported archive location {shown}: expected {LOCATIONS}. "
            "For a local directory with this name, begin the path with ./"
        )
    return path


def _bucket(url: str, local: SpoolDirectory, notify: Callable[[str], object]) -> BucketStorage:
    if re.search(r"[@?#]", url):
        raise BackupError(
            "an archive URL must not contain credentials, a query string or a fragment. "
            "Set credentials and options in environment variables"
        )
    if not url.startswith(SCHEMES) or not re.fullmatch(r"[\w.-]+", url.partition("://")[2].partition("/")[0], re.ASCII):
        raise BackupError(f"unsupported archive location {url}: expected {LOCATIONS}")
    if find_spec("obstore") is None:
        raise BackupError(
            f"cannot open {url}: object storage requires the obstore package. Run `{install_command()} obstore`"
        )
    from .bucket.bucket import BucketStorage

    return BucketStorage(url, local, notify)
