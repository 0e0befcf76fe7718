"""Find the last revision before the deletion of a Kubernetes object began.

A deletion begins when the object, its Namespace or its CustomResourceDefinition gets a ``deletionTimestamp``.
Finalizers can keep the object's key in etcd for any time after that. The deletion of a Helm release's record begins
when Helm marks it as uninstalling.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import cached_property
from itertools import chain
from typing import NamedTuple

from pyetcd.pb.kv_pb2 import KeyValue

from ..archive import Archive
from ..change_file_order import Segment, list_segments
from ..errors import CorruptArchive
from ..file_names import BaseSnapshot, ChangeFile
from ..key_history import HistoryReader
from ..key_index import KeyIndex, RowReader, build_index, read_index
from .key_layout import IGNORED, SYSTEM_NAMESPACE, container_paths
from .recover_options import ObjectSummary, object_options, shell_option, summarize

DEFAULT_PREFIX = b"/registry"
STARTUP_REVISIONS = 100
"""A new API server creates the namespace kube-system within this many revisions."""
ALWAYS_TERMINATING = "the object was already being deleted in every archived revision"
OLDER_STATE = "the revision just before the deletion is not restorable, so the last changes may be missing"


class RecoveryHint(NamedTuple):
    """How to recover one key.

    Attributes:
        revision: A revision that recovers the key, or 0 if the archive has no such revision.
        object_options: The options that select the key's Kubernetes object. Empty for other keys.
        note: Why there is no revision, or a limitation of the revision.
    """

    timeline: int
    revision: int
    object_options: str = ""
    note: str = ""

    @classmethod
    def not_restorable(cls, timeline: int) -> RecoveryHint:
        return cls(timeline, 0, note="the archive cannot restore the key as it was before the deletion")


class _Version(NamedTuple):
    revision: int
    created: int
    summary: ObjectSummary | None


@dataclass
class _Search:
    """The search for one key.

    ``wanted`` moves back in time. ``revision`` is the last restorable revision up to ``wanted``, or 0. ``created`` is
    the key's create revision, and stays 0 if the key is not found.
    """

    key: bytes
    wanted: int
    revision: int
    is_kubernetes: bool
    created: int = 0
    summary: ObjectSummary | None = None
    is_done: bool = False


class DeletionStarts:
    """Searches backward from one timeline of an archive. The methods raise the same errors as HistoryReader.

    An object that ``encryption_keys`` cannot decrypt is assumed to have no ``deletionTimestamp``. ``index_of`` lets a
    caller provide cached key indexes.
    """

    def __init__(
        self,
        archive: Archive,
        read_rows: RowReader,
        timeline: int,
        etcd_prefix: bytes | None = None,
        encryption_keys: Iterable[tuple[bytes, bytes]] = (),
        *,
        index_of: Callable[[BaseSnapshot | ChangeFile], KeyIndex] | None = None,
    ) -> None:
        self._archive, self._read_rows = archive, read_rows
        self._reader = HistoryReader(archive, read_rows)
        self._timeline, self._etcd_prefix = timeline, etcd_prefix
        self._index_of = index_of or (lambda file: read_index(archive, file) or build_index(archive, file, read_rows))
        self._encryption_keys = list(encryption_keys)
        self._ranges = [each for each in archive.catalog.restorable_ranges() if each.timeline == timeline]
        self._bases = [each for each in archive.catalog.bases if each.timeline == timeline]
        self._segments = [each for each in list_segments(archive.catalog) if each.file.timeline == timeline]

    def hints(self, objects: Sequence[tuple[bytes, int]]) -> list[RecoveryHint]:
        """For each key and a revision at which it existed, find the latest revision that recovers the key or object.

        All keys share each pass through the archive. If this timeline begins too late, older timelines are searched.
        """
        hints = self.unverified_hints(objects)
        pending = {
            at: (key, revision, 0)
            for at, (key, revision) in enumerate(objects)
            if not hints[at].revision or self.related_keys(key)
        }
        timelines = {each.timeline for each in self._archive.catalog.bases if each.timeline <= self._timeline}
        for timeline in sorted(timelines, reverse=True):
            if not pending:
                break
            starts = self._in_timeline(timeline)
            groups = {at: starts._new_searches(key, wanted) for at, (key, wanted, _) in pending.items()}
            starts._search_groups(list(groups.values()))
            for at, group in groups.items():
                (key, start, created), found = pending.pop(at), group[0]
                revision, wanted = min(each.revision for each in group), min(each.wanted for each in group)
                # In an older timeline, another create revision means another object of the same name.
                if 0 < found.created <= revision and created in (0, found.created):
                    note = OLDER_STATE if revision < wanted else ""
                    hints[at] = RecoveryHint(timeline, revision, starts.options_for(key, found.summary), note)
                    continue
                if timeline == self._timeline:
                    missing = RecoveryHint.not_restorable(timeline)
                    is_terminating = found.created and wanted < start
                    hints[at] = missing._replace(note=ALWAYS_TERMINATING) if is_terminating else missing
                if not revision:
                    pending[at] = key, wanted, created or found.created
        return hints

    def unverified_hints(self, objects: Sequence[tuple[bytes, int]]) -> list[RecoveryHint]:
        """Suggest each given revision if it is restorable, without reading any file."""
        missing = RecoveryHint.not_restorable(self._timeline)
        return [
            RecoveryHint(self._timeline, revision) if 0 < revision == self._last_restorable(revision) else missing
            for _, revision in objects
        ]

    def revisions_before(self, objects: Sequence[tuple[bytes, int]]) -> list[int]:
        """Return the revision of each of the ``hints``, or 0 if this timeline has no suitable revision."""
        return [each.revision if each.timeline == self._timeline else 0 for each in self.hints(objects)]

    def related_keys(self, key: bytes) -> list[bytes]:
        """Return ``key`` and the keys of its Namespace and definition, or nothing if it cannot hold an object."""
        if (prefix := self._prefix_of(key)) is None or (path := key.removeprefix(prefix)).startswith(IGNORED):
            return []
        return [key, *(prefix + each for each in container_paths(path))]

    def options_for(self, key: bytes, summary: ObjectSummary | None) -> str:
        """Return the options of ``recover`` that select the object in ``key``, or "" if the key holds no object."""
        if summary is None or (prefix := self._prefix_of(key)) is None:
            return ""
        options = object_options(key.removeprefix(prefix), summary)
        return options and options + self._prefix_option(prefix)

    def namespace_options(self, key_prefix: bytes) -> str:
        """Return options with a placeholder for a namespace, or "" if ``key_prefix`` includes no Kubernetes data."""
        for prefix in self._cluster_prefixes:
            if key_prefix.startswith(prefix + b"/") or prefix.startswith(key_prefix):
                return "--namespace NAME" + self._prefix_option(prefix)
        return ""

    def _prefix_option(self, prefix: bytes) -> str:
        return "" if self._cluster_prefixes == [prefix] else " " + shell_option("--etcd-prefix", prefix or b"/")

    def _prefix_of(self, key: bytes) -> bytes | None:
        prefixes = (*self._cluster_prefixes, DEFAULT_PREFIX) if key.startswith(b"/") else ()
        return max((each for each in prefixes if key.startswith(each + b"/")), key=len, default=None)

    @cached_property
    def _cluster_prefixes(self) -> list[bytes]:
        if self._etcd_prefix is not None:
            return [self._etcd_prefix]
        for base in reversed(self._bases):
            try:
                keys = self._index_of(base).keys()
            except CorruptArchive:
                if base is self._bases[0]:
                    raise
            else:
                if not keys:  # The backup may have started before the API server.
                    early = (each for each in self._segments if 0 < each.first - base.revision <= STARTUP_REVISIONS)
                    indexes = (self._index_of(each.file) for each in early)
                    keys = list(chain.from_iterable(each.keys() for each in indexes))
                prefixes = {key.removesuffix(SYSTEM_NAMESPACE) for key in keys if key.endswith(SYSTEM_NAMESPACE)}
                return sorted(prefixes, reverse=True)
        return []

    def _in_timeline(self, timeline: int) -> DeletionStarts:
        if timeline == self._timeline:
            return self
        return DeletionStarts(
            self._archive, self._read_rows, timeline, self._etcd_prefix, self._encryption_keys, index_of=self._index_of
        )

    def _last_restorable(self, revision: int) -> int:
        return max((min(revision, each.last) for each in self._ranges if each.first <= revision), default=0)

    def _new_searches(self, key: bytes, wanted: int) -> list[_Search]:
        related, revision = self.related_keys(key), self._last_restorable(wanted)
        return [_Search(each, wanted, revision, bool(related)) for each in related or [key]]

    def _search_groups(self, groups: list[list[_Search]]) -> None:
        searches = [search for group in groups for search in group]
        while searches:
            self._search(searches)
            searches = []
            # An object can outlive a namespace whose finalizers were removed by force. At the earlier revision, that
            # namespace may be terminating.
            for group in groups:
                revision = min(each.revision for each in group)
                for each in group[1:]:
                    if revision < each.revision and not 0 < each.created <= revision:
                        each.revision, each.created, each.is_done = revision, 0, False
                        searches.append(each)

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
                versions[kv.key].append(_Version(change.revision, kv.create_revision, self._summarize(kv)))
            for search in affected:
                self._step_back(search, versions[search.key])
                search.is_done |= is_snapshot and not versions[search.key]

    def _step_back(self, search: _Search, versions: list[_Version]) -> None:
        while count := bisect_right(versions, search.revision, key=lambda each: each.revision):
            version = versions[count - 1]
            search.created = search.created or version.created
            search.summary = version.summary if search.is_kubernetes else None
            if not (search.summary and search.summary.is_terminating):
                search.is_done = True
                return
            search.wanted = version.revision - 1
            search.revision = self._last_restorable(search.wanted)

    def _summarize(self, kv: KeyValue) -> ObjectSummary | None:
        value = kv.value
        if self._encryption_keys:
            from .encryption import decrypt  # The history command does not need the cryptography package.

            with suppress(ValueError):
                value = decrypt(kv.key, value, self._encryption_keys)
        return summarize(value) if value else None
