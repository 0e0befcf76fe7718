"""Sends a snapshot to a lagging member as a bbolt database, which etcd members also accept.

The file is generated during the transfer, a few pages per event loop iteration. The file contains the state from the
moment at which Raft requested the snapshot. See docs/protocol/peers.md#snapshot-transfer.
"""

from __future__ import annotations

import json
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Iterator

from twisted.internet.defer import CancelledError

from pyetcd.cluster_version import ClusterVersion, parse_stored
from pyetcd.member.version_monitor import STORAGE_VERSION
from pyetcd.pb import raft_pb2
from pyetcd.state.cluster.membership import MemberInfo, Membership
from pyetcd.state.mvcc.backend import Bucket
from pyetcd.storage.bbolt.page import Row
from pyetcd.storage.bbolt.writer import BboltImage, Rows

SLICE_PAGES = 32
PIECE_BYTES = 128 << 10
"""The number of bytes sent per event loop iteration.

Sending one page at a time would take 20,000 iterations on each side for 75 MB.
"""
UNREADABLE = "cannot read the database for the snapshot"
FIRST_WITH_STORAGE_VERSION = ClusterVersion(3, 6)


def with_member_list(message: bytes, membership: Membership) -> bytes:
    """Add the member list to a MsgSnap message, because etcd releases before 3.7 read the members from that message."""
    snapshot = raft_pb2.Message.FromString(message)
    snapshot.snapshot.data = json.dumps(v2_store(membership), separators=(",", ":")).encode()
    return snapshot.SerializeToString()


async def database_chunks(
    rows: Rows,
    cluster_version: str,
    yield_to_loop: Callable[[], Awaitable[object]],
    on_size: Callable[[int], object] = lambda size: None,
) -> AsyncIterator[bytes]:
    """Generate a bbolt database file from ``rows``, and yield the file in chunks.

    Args:
        yield_to_loop: An async function that lets the event loop run other work. It is awaited between chunks.
        on_size: A callback that receives the file size before the first chunk.
    """
    meta = Bucket.META.value
    image = BboltImage(
        Bucket, lambda name: _with_storage_version(rows(name), cluster_version) if name == meta else rows(name)
    )
    counted = 0
    for pages in image.measure():
        counted += pages
        if counted >= SLICE_PAGES:
            counted = 0
            await yield_to_loop()
    on_size(image.size)
    for piece in _joined(image.pages()):
        yield piece
        await yield_to_loop()


async def abort_on_read_error(
    pieces: AsyncIterator[bytes], failed: Callable[[Exception], object]
) -> AsyncIterator[bytes]:
    """Yield the snapshot chunks from ``pieces``.

    If reading a chunk fails, call ``failed(error)`` and raise ConnectionAbortedError, so that the caller handles the
    error like a lost connection.
    """
    try:
        async for piece in pieces:
            yield piece
    except CancelledError:
        raise
    except Exception as error:
        failed(error)
        raise ConnectionAbortedError(f"{UNREADABLE}: {error}") from error


def _joined(pages: Iterator[bytes]) -> Iterator[bytes]:
    """Combine bbolt pages into larger chunks."""
    held: list[bytes] = []
    size = 0
    for page in pages:
        held.append(page)
        size += len(page)
        if size >= PIECE_BYTES:
            yield b"".join(held)
            held, size = [], 0
    if held:
        yield b"".join(held)


def _with_storage_version(rows: Iterable[Row], cluster_version: str) -> Iterator[Row]:
    """Yield ``rows`` for an outgoing snapshot, but set the storage version to ``cluster_version``.

    A member cannot start with a storage version that is newer than its own release, and the cluster version is safe for
    all members. If the cluster version is unknown or older than 3.6, omit the storage version, which etcd introduced in
    3.6.
    """
    for key, value in rows:
        if key != STORAGE_VERSION:
            yield key, value
        elif cluster_version and parse_stored(cluster_version) >= FIRST_WITH_STORAGE_VERSION:
            yield key, cluster_version.encode()


# -- the membership in etcd's v2 store format -------------------------------------------------------------------------


def v2_store(membership: Membership) -> dict[str, object]:
    """Return the smallest serialized v2 store that every etcd release accepts in a snapshot message.

    The v2 store is the legacy data format of etcd 2. The result has only the current members, the IDs of removed
    members and the cluster version.
    """
    members = [_member(member) for member in membership.sorted()]
    removed = [_node(f"/0/removed_members/{id:x}") for id in sorted(membership.removed)]
    top = [_directory_node("/0/members", members), _directory_node("/0/removed_members", removed)]
    if membership.version:
        top.append(_node("/0/version", membership.version))
    root = _directory_node("/", [_directory_node("/0", top), _directory_node("/1", [])])
    return {"Root": root, "CurrentIndex": 0, "CurrentVersion": 2}


def _member(member: MemberInfo) -> dict[str, object]:
    path = f"/0/members/{member.id:x}"
    raft = {"peerURLs": list(member.peer_urls), **({"isLearner": True} if member.is_learner else {})}
    nodes = [_node(f"{path}/raftAttributes", json.dumps(raft))]
    if member.name:
        published = {"name": member.name, "clientURLs": list(member.client_urls)}
        nodes.append(_node(f"{path}/attributes", json.dumps(published)))
    return _directory_node(path, nodes)


def _directory_node(path: str, nodes: Iterable[dict[str, object]]) -> dict[str, object]:
    return {**_node(path), "Children": {str(node["Path"]).rsplit("/", 1)[1]: node for node in nodes}}


def _node(path: str, value: str = "") -> dict[str, object]:
    return {
        "Path": path,
        "CreatedIndex": 0,
        "ModifiedIndex": 0,
        "ExpireTime": "0001-01-01T00:00:00Z",
        "Value": value,
        "Children": None,
    }
