"""Check which cluster an archive belongs to, before anything in its location is written or deleted."""

from __future__ import annotations

import json
import secrets
from collections.abc import Collection, Iterator
from contextlib import contextmanager, suppress
from typing import NamedTuple

from ..checksummed_json import decode_json, encode_json
from ..errors import ArchiveFileMissing, ArchiveMismatch, CorruptArchive, EncryptionKeyError
from ..file_names import parse_name
from .cipher import Cipher
from .storage import INCOMING, LOCK, Storage

METADATA_FILE = "archive.json"
PLAIN, ENCRYPTED = 1, 2
"""The archive format numbers."""


class ArchiveMetadata(NamedTuple):
    """The contents of ``archive.json``.

    Archives from early pyetcd versions have no ``id``. Only encrypted archives have a ``key_check``, which is a value
    that identifies the encryption key.
    """

    cluster_id: int
    id: str
    key_check: str


def read_metadata(storage: Storage) -> ArchiveMetadata | None:
    """Return the archive's metadata, or None for an empty location.

    Raises ArchiveMismatch if the location holds only unrelated files, or if the archive has an unsupported format.
    Raises CorruptArchive if ``archive.json`` is corrupt, or if the location has backup files but no ``archive.json``.
    """
    with suppress(ArchiveFileMissing):
        return _parse_metadata(storage.read(METADATA_FILE), f"{storage}/{METADATA_FILE}")
    names = storage.sizes()
    if unrelated_file := find_unrelated_file(names, METADATA_FILE):
        if any(map(parse_name, names)):
            raise CorruptArchive(
                f"{storage} contains backup files, but {METADATA_FILE} is missing. "
                "Copy that file from another copy of the archive, or use an empty location for a new archive"
            )
        raise ArchiveMismatch(
            f"{storage} is not a backup archive and contains unrelated files, such as {unrelated_file}. "
            "Check the path, or use an empty location for a new archive"
        )
    return None


def find_unrelated_file(names: Collection[str], metadata_file: str) -> str:
    """Return the name of a file that does not belong to pyetcd, or "" if the location is safe to use.

    A location that has pyetcd's metadata file is always safe to use. Any other location may contain only the lock file
    and a partly written metadata file.

    Args:
        names: The names of all files in the location.
        metadata_file: The name of pyetcd's metadata file.
    """
    return "" if metadata_file in names else min(set(names) - {LOCK, f"{INCOMING}-{metadata_file}"}, default="")


def _parse_metadata(data: bytes, where: str) -> ArchiveMetadata:
    try:
        if (version := int(json.loads(data)["format"])) not in (PLAIN, ENCRYPTED):
            raise ArchiveMismatch(
                f"{where}: the archive has format {version}, but this version of pyetcd reads only formats up to "
                f"{ENCRYPTED}. Upgrade pyetcd"
            )
        fields = decode_json(data, where, {"format", "cluster", "id", "key_check"})
        key_check = fields["key_check"] if version == ENCRYPTED else ""
        return ArchiveMetadata(int(fields["cluster"], 16), fields.get("id", ""), key_check)
    except (ValueError, KeyError, TypeError) as problem:
        raise CorruptArchive(f"{where} is corrupt: {type(problem).__name__}: {problem}") from None


def require_metadata(storage: Storage) -> ArchiveMetadata:
    """Return the archive's metadata.

    Raises ArchiveMismatch if there is no archive. Also raises the same errors as ``read_metadata``.
    """
    metadata = read_metadata(storage)
    if metadata is None:
        raise ArchiveMismatch(f"no backup archive found in {storage}: {METADATA_FILE} is missing")
    return metadata


def create_cipher(storage: Storage, metadata: ArchiveMetadata, key: bytes) -> Cipher | None:
    """Return the cipher for an archive, or None if the archive is not encrypted.

    Raises EncryptionKeyError if ``key`` is missing or wrong, or if a key is given for an unencrypted archive.
    """
    if key and not metadata.key_check:
        raise EncryptionKeyError(
            f"the archive {storage} is not encrypted. Omit --encryption-key-file, or start a new archive to use "
            "encryption"
        )
    if metadata.key_check and not key:
        raise EncryptionKeyError(f"the archive {storage} is encrypted. Pass its key with --encryption-key-file")
    cipher = Cipher(key, metadata.id) if key else None
    if cipher and cipher.key_check != metadata.key_check:
        raise EncryptionKeyError(
            f"wrong key in --encryption-key-file: the archive {storage} is encrypted with a different key"
        )
    return cipher


@contextmanager
def lock_archive(storage: Storage, cluster_id: int, key: bytes = b"") -> Iterator[ArchiveMetadata]:
    """Lock an archive for writing during a ``with`` block, and yield its metadata.

    If the location is empty, a new archive is created for the cluster ``cluster_id``.

    Raises:
        ArchiveInUse: If another process holds the lock.
        ArchiveMismatch: If the location holds unrelated files, another cluster's archive or an unsupported format.
        CorruptArchive: If ``archive.json`` is corrupt or is missing from an existing archive.
        EncryptionKeyError: If ``key`` does not match the archive.
    """
    check_archive_matches(storage, cluster_id, key)
    with storage.locked():
        metadata = check_archive_matches(storage, cluster_id, key) or _create_archive(storage, cluster_id, key)
        storage.remove_leftovers()
        yield metadata


def _create_archive(storage: Storage, cluster_id: int, key: bytes) -> ArchiveMetadata:
    archive = secrets.token_hex(16)
    metadata = ArchiveMetadata(cluster_id, archive, Cipher(key, archive).key_check if key else "")
    kind = {"format": ENCRYPTED, "key_check": metadata.key_check} if key else {"format": PLAIN}
    storage.write(METADATA_FILE, encode_json({**kind, "cluster": f"{cluster_id:x}", "id": archive}))
    return metadata


def check_archive_matches(storage: Storage, cluster_id: int | None, key: bytes) -> ArchiveMetadata | None:
    """Check that the archive matches ``key`` and ``cluster_id``. Return its metadata, or None for an empty location.

    Pass ``cluster_id=None`` to accept an archive of any cluster.

    Raises:
        ArchiveMismatch: If the location holds unrelated files, another cluster's archive or an unsupported format.
        CorruptArchive: If ``archive.json`` is corrupt or is missing from an existing archive.
        EncryptionKeyError: If the encryption key ``key`` does not match the archive.
    """
    metadata = read_metadata(storage)
    if metadata is None:
        return None
    if cluster_id not in (None, metadata.cluster_id):
        raise ArchiveMismatch(
            f"{storage} is the archive of cluster {metadata.cluster_id:x}, but the source is cluster {cluster_id:x}. "
            "If the cluster was restored or replaced, run 'pyetcd backup run' with a new archive, and keep this "
            "archive to restore earlier times. Otherwise, check the --from URLs"
        )
    create_cipher(storage, metadata, key)
    return metadata
