"""Whose an archive is: known before anything in its place is written or removed."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import contextmanager

from ..errors import DamagedArchive, ForeignArchive
from .storage import INCOMING, LOCK, Storage

RECORD = "archive.json"
FORMAT = 1
OF_A_BEGINNING = frozenset((LOCK, f"{INCOMING}-{RECORD}"))
"""What a process leaves that is killed before it has written the record."""


def cluster_of(storage: Storage) -> int | None:
    """Return the id of the cluster whose archive this is; None for an empty place.

    Raises ForeignArchive, DamagedArchive.
    """
    names = storage.sizes().keys()
    if RECORD in names:
        return _read(storage)
    if strangers := sorted(names - OF_A_BEGINNING):
        raise ForeignArchive(f"{storage} is no archive: it has files of others, such as {strangers[0]}")
    return None


def _read(storage: Storage) -> int:
    where = f"{storage}/{RECORD}"
    try:
        record = json.loads(storage.read(RECORD))
        version, cluster = int(record["format"]), int(record["cluster"], 16)
    except (ValueError, KeyError, TypeError) as problem:
        raise DamagedArchive(f"{where} is damaged: {type(problem).__name__}: {problem}") from None
    if version != FORMAT:
        raise ForeignArchive(f"{where}: the archive has format {version}, and this version reads format {FORMAT} only")
    return cluster


def must_exist(storage: Storage) -> None:
    """Raises ForeignArchive for a place without an archive, and as cluster_of does."""
    if cluster_of(storage) is None:
        raise ForeignArchive(f"{storage} is no archive: there is no {RECORD}")


@contextmanager
def owned(storage: Storage, cluster: int) -> Iterator[None]:
    """Be the only writer of this cluster's archive; an empty place becomes one.

    Raises ForeignArchive, DamagedArchive, ArchiveInUse.
    """
    _refuse_other(storage, cluster)
    with storage.claimed():
        if _refuse_other(storage, cluster) is None:
            record = {"format": FORMAT, "cluster": f"{cluster:x}"}
            storage.write(RECORD, json.dumps(record).encode() + b"\n")
        storage.remove_leftovers()
        yield


def _refuse_other(storage: Storage, cluster: int) -> int | None:
    known = cluster_of(storage)
    if known not in (None, cluster):
        raise ForeignArchive(
            f"{storage} is the archive of cluster {known:x}, and the source is cluster {cluster:x}: "
            "give each cluster an archive of its own"
        )
    return known
