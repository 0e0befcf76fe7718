"""Find the last revision before the deletion of a Kubernetes object began.

A deletion begins when the object, its Namespace or its CustomResourceDefinition gets a ``deletionTimestamp``.
Finalizers can keep the object's key in etcd for any time after that.
"""

from __future__ import annotations

import json
from bisect import bisect_right
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from pyetcd.pb.kv_pb2 import KeyValue

from ..archive import Archive
from ..change_file_order import Segment, list_segments
from ..file_names import BaseSnapshot
from ..key_history import HistoryReader
from ..key_index import RowReader, build_index, read_index
from .compression import decompress
from .key_layout import IGNORED, SYSTEM_NAMESPACE, container_paths
from .object_format import is_object
from .protobuf_objects import MAGIC, has_deletion_timestamp

DEFAULT_PREFIX = b"/registry"


class _Version(NamedTuple):
    revision: int
    created: int
    is_terminating: bool


@dataclass
class _Search:
    """The search for one key. ``revision`` moves back in time, and becomes 0 if the archive begins too late."""

    key: bytes
    revision: int
    created: int = 0
    is_done: bool = False


class DeletionStarts:
    """Searches one timeline of an archive. The methods raise the same errors as HistoryReader.

    An object that ``encryption_keys`` cannot decrypt is assumed to have no ``deletionTimestamp``.
    """

    def __init__(
        self,
        archive: Archive,
        read_rows: RowReader,
        timeline: int,
        etcd_prefix: bytes | None = None,
        encryption_keys: Iterable[tuple[bytes, bytes]] = (),
    ) -> None:
        self._archive, self._read_rows = archive, read_rows
        self._reader = HistoryReader(archive, read_rows)
        self._prefixes = [] if etcd_prefix is None else [etcd_prefix]
        self._encryption_keys = list(encryption_keys)
        self._ranges = [each for each in archive.catalog.restorable_ranges() if each.timeline == timeline]
        self._bases = [each for each in archive.catalog.bases if each.timeline == timeline]
        self._segments = [each for each in list_segments(archive.catalog) if each.file.timeline == timeline]

    def revisions_before(self, objects: Sequence[tuple[bytes, int]]) -> list[int]:
        """For each key and a revision at which it existed, return the latest revision that recovers its object.

        The result is the given revision if no deletion had begun or the key is not a Kubernetes object. The result is
        0 if the archive has no suitable revision. All keys share one pass through the archive.
        """
        groups = [[_Search(each, revision) for each in self._related_keys(key)] for key, revision in objects]
        self._search([search for group in groups for search in group])
        results = []
        for (_, revision), group in zip(objects, groups, strict=True):
            earliest = min((each.revision for each in group), default=revision)
            results.append(0 if group and earliest < group[0].created else earliest)
        return results

    def _related_keys(self, key: bytes) -> list[bytes]:
        if key.startswith(b"/"):
            self._prefixes = self._prefixes or self._detect_prefixes()
            for prefix in self._prefixes:
                if key.startswith(prefix + b"/"):
                    path = key.removeprefix(prefix)
                    return [] if path.startswith(IGNORED) else [key, *(prefix + each for each in container_paths(path))]
        return []

    def _detect_prefixes(self) -> list[bytes]:
        prefixes = {DEFAULT_PREFIX}
        for base in self._bases[-1:]:
            keys = (read_index(self._archive, base) or build_index(self._archive, base, self._read_rows)).keys()
            prefixes.update(key.removesuffix(SYSTEM_NAMESPACE) for key in keys if key.endswith(SYSTEM_NAMESPACE))
        return sorted(prefixes, key=len, reverse=True)

    def _search(self, searches: list[_Search]) -> None:
        # A snapshot has the current version of every key, so it ends most searches before the older change files.
        snapshots = [Segment(base, base.revision, base.revision) for base in self._bases]
        for file, first, last in sorted([*self._segments, *snapshots], key=lambda each: -each.last):
            searches = [each for each in searches if not each.is_done]
            if not (affected := [each for each in searches if each.revision >= first]):
                continue
            is_snapshot = isinstance(file, BaseSnapshot)
            versions: dict[bytes, list[_Version]] = {each.key: [] for each in affected}
            for change in self._reader.changes_to(versions, Segment(file, 1 if is_snapshot else first, last)):
                kv = change.kv
                versions[kv.key].append(_Version(change.revision, kv.create_revision, self._is_terminating(kv)))
            for search in affected:
                self._step_back(search, versions[search.key])
                search.is_done |= is_snapshot and not versions[search.key]

    def _step_back(self, search: _Search, versions: list[_Version]) -> None:
        while count := bisect_right(versions, search.revision, key=lambda each: each.revision):
            version = versions[count - 1]
            search.created = search.created or version.created
            if not version.is_terminating:
                search.is_done = True
                return
            before = version.revision - 1
            search.revision = max((min(before, each.last) for each in self._ranges if each.first <= before), default=0)

    def _is_terminating(self, kv: KeyValue) -> bool:
        value = kv.value
        try:
            if self._encryption_keys:
                from .encryption import decrypt  # The history command does not need the cryptography package.

                value = decrypt(kv.key, value, self._encryption_keys)
            value = decompress(value)
            if value.startswith(MAGIC):
                return has_deletion_timestamp(value)
            fields = json.loads(value) if b'"deletionTimestamp"' in value else {}
        except (ValueError, RecursionError):
            return False
        return is_object(fields) and bool(fields["metadata"].get("deletionTimestamp"))
