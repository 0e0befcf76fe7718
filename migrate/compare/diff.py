"""Compare all keys of the source cluster with the copies in the new member.

Each page of keys is read from both servers at the same revision, so clients can keep writing during the comparison.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import asdict, dataclass, field
from typing import Any

import grpc
from pyetcd.errors import Compacted
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.pb.varint import without_header
from pyetcd.remote_cluster.client import RANGE, ClusterClient, is_compacted
from pyetcd.remote_cluster.errors import ClusterUnavailable
from pyetcd.remote_cluster.pages import FIRST_PAGE_KEYS, PAGE_BYTES, PAGE_KEYS, keys_that_fit

from ..mirror_interface import MirrorMember

MAX_SAMPLES = 10  # number of samples kept for each kind of difference


@dataclass
class Diff:
    """The progress and results of a key-by-key comparison between the source cluster and its mirror.

    ``next_key`` is the hex-encoded key at which the comparison resumes. ``revisions`` lists the revisions at which keys
    were compared. The comparison moves to a newer revision whenever its current revision is compacted.
    """

    next_key: str = "00"
    compared: int = 0
    total: int = 0  # expected number of keys, according to the source's last response
    missing: int = 0  # at the source only
    extra: int = 0  # in the mirror only
    different: int = 0
    done: bool = False
    revisions: list[int] = field(default_factory=list)
    samples: list[dict[str, Any]] = field(default_factory=list)

    @property
    def equal(self) -> bool:
        return self.done and not (self.missing or self.extra or self.different)

    def as_dict(self) -> dict[str, Any]:
        return asdict(self)

    def add_difference(self, key: bytes, source_kv: Any, mirror_kv: Any, max_samples: int = MAX_SAMPLES) -> None:
        """Count a key that differs. The KeyValue of a side that lacks the key is None."""
        kind = "missing" if mirror_kv is None else "extra" if source_kv is None else "different"
        setattr(self, kind, getattr(self, kind) + 1)
        if getattr(self, kind) <= max_samples:
            sides = {"source": describe_key_value(source_kv), "mirror": describe_key_value(mirror_kv)}
            self.samples.append({"kind": kind, "key": format_key(key), **sides})


def run_diff(diff: Diff, source: ClusterClient, member: MirrorMember, on_page: Callable[[Diff], object]) -> None:
    """Compare the keys of the source cluster and the pyetcd member, and record the results in ``diff``.

    The comparison starts at ``diff.next_key``. After each page of keys, the function calls ``on_page(diff)``, so that
    the caller can save the progress. The callback can raise an exception to stop the comparison.

    Raises ClusterUnavailable or grpc.RpcError if a read from ``source`` fails, and EtcdError if a read from ``member``
    fails.
    """
    revision = _pin_revision(diff, member)
    while not diff.done:
        try:
            compare_next_page(diff, source, member, revision)
        except (grpc.RpcError, Compacted) as error:
            if isinstance(error, grpc.RpcError) and not is_compacted(error):
                raise
            if member.revision == revision:
                raise ClusterUnavailable(
                    f"the source has compacted the mirror's revision {revision}; wait for the mirror to catch up"
                ) from None
            revision = _pin_revision(diff, member)
            continue
        on_page(diff)


def _pin_revision(diff: Diff, member: MirrorMember) -> int:
    revision = member.revision
    diff.revisions.append(revision)
    return revision


def compare_next_page(
    diff: Diff, source: ClusterClient, member: MirrorMember, revision: int, max_keys: int = PAGE_KEYS
) -> None:
    """Compare one page of keys. The sizes of the member's own values determine how many keys the source must send."""
    key = bytes.fromhex(diff.next_key)
    limit = max(member.page_limit(key, max_keys, PAGE_BYTES), FIRST_PAGE_KEYS)
    request = rpc.RangeRequest(key=key, range_end=b"\0", limit=limit, revision=revision)
    mirror_page = member.range(request)
    if len(mirror_page) > PAGE_BYTES:
        request.limit = keys_that_fit(rpc.RangeResponse.FromString(mirror_page).kvs)
        mirror_page = member.range(request)
    source.fatal_reads.expect_small(request)
    compare_pages(diff, without_header(source.call(RANGE, request, bytes, timeout=30.0)), mirror_page)


def compare_pages(diff: Diff, source_page: bytes, mirror_page: bytes) -> None:
    """Compare a page of keys from the source cluster with the corresponding page from the new pyetcd server.

    Both pages are serialized RangeResponse messages that start at the same key. The function records the differences
    in ``diff``, along with the key at which the next page must start.
    """
    remote = rpc.RangeResponse.FromString(source_page)
    diff.total = diff.compared + remote.count
    if source_page == mirror_page:
        diff.compared += len(remote.kvs)
        _advance(diff, remote.kvs[-1].key if remote.more else None)
        return
    local = rpc.RangeResponse.FromString(mirror_page)
    ends = [page.kvs[-1].key for page in (remote, local) if page.more]
    bound = min(ends) if ends else None
    left, right = ({kv.key: kv for kv in page.kvs if bound is None or kv.key <= bound} for page in (remote, local))
    for key in sorted(left.keys() | right.keys()):
        _compare(diff, key, left.get(key), right.get(key))
    _advance(diff, bound)


def _compare(diff: Diff, key: bytes, source_kv: Any, mirror_kv: Any) -> None:
    diff.compared += 1
    if source_kv is not None and mirror_kv is not None and not source_kv.version:  # an implementation without versions
        source_kv.version, source_kv.create_revision = (
            mirror_kv.version,
            source_kv.create_revision or mirror_kv.create_revision,
        )
    if source_kv != mirror_kv:
        diff.add_difference(key, source_kv, mirror_kv)


def _advance(diff: Diff, bound: bytes | None) -> None:
    diff.done = bound is None
    if bound is not None:
        diff.next_key = (bound + b"\0").hex()


def describe_key_value(kv: Any) -> dict[str, Any] | None:
    """Return the metadata of a KeyValue for display. The result has the value's size, but not the value itself."""
    if kv is None:
        return None
    return {
        "create_revision": kv.create_revision,
        "mod_revision": kv.mod_revision,
        "version": kv.version,
        "lease": kv.lease,
        "value_bytes": len(kv.value),
    }


def format_key(key: bytes) -> str:
    """Return a key as text, or in hex if it is not printable."""
    text = key.decode("utf-8", "backslashreplace")
    return text if text.isprintable() else key.hex()
