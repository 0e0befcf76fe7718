"""Compares the hashes of peers to identify corrupt members (docs/protocol/maintenance.md#corruption-checks)."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Mapping
from typing import Any, NamedTuple

from pyetcd.operations.config.initial_cluster import format_id
from pyetcd.operations.logs.logger import Fields, Logger
from pyetcd.state.mvcc.hashes import HashResult

PATH = "/members/hashkv"


class PeerHash(NamedTuple):
    """A peer's response to a hash request. ``revision`` is the peer's current revision when it responded."""

    hash: int
    compact_revision: int
    revision: int


PeerHashes = Mapping[int, PeerHash | None]
"""Hashes by member ID. The value is None for a member that did not respond."""
RequestHashes = Callable[[int, Callable[[PeerHashes], object]], object]
"""A function that requests the hash at a revision from all peers, and passes the results to a callback."""


def no_peers(_revision: int, on_response: Callable[[PeerHashes], object]) -> None:
    """Call ``on_response`` immediately with no hashes. A single node uses this function, because it has no peers."""
    on_response({})


def request_body(revision: int) -> bytes:
    """Return the body of a hash request to a peer."""
    return json.dumps({"revision": revision}).encode()


def peer_hash(response: Any) -> PeerHash:
    """Return the hash in a decoded JSON response. etcd omits the fields whose value is 0.

    Raises ValueError if the response is not an object with a header, or if a field is not an integer.
    """
    header = response.get("header") if isinstance(response, dict) else None
    if not isinstance(header, dict):
        raise ValueError("the hash response has no header")
    found = PeerHash(response.get("hash", 0), response.get("compact_revision", 0), header.get("revision", 0))
    if not all(isinstance(field, int) for field in found):
        raise ValueError("the hash response has a field that is not an integer")
    return found


def inconsistent_members(
    before: HashResult, after: HashResult, revision: int, peers: PeerHashes, log: Logger
) -> Iterable[int]:
    """Yield the IDs of the members whose data is inconsistent with the leader's data.

    A member's ID is yielded once for each of these conditions that is true:

    - The member's revision is higher than the leader's.
    - The member's compact revision is higher than the leader's.
    - The member has the same compact revision as the leader, but a different hash.

    Args:
        before: The leader's hash from before it queried the peers. The peers' hashes are compared with this hash.
        after: The leader's hash from after it queried the peers. Only its compact revision is used, because a
            compaction may have run in the meantime.
        revision: The leader's revision once both of its hashes were computed.
        peers: The hash that each peer reported, or None for a peer that reported no hash.
        log: The logger, which receives a warning for each inconsistency.
    """
    for member, peer in peers.items():
        if peer is None:
            continue
        peer_fields = {"follower-peer-id": format_id(member)}
        if peer.revision > revision:
            revisions = {"leader-revision": revision, "follower-revision": peer.revision}
            log.warn("revision from follower must be less than or equal to leader's", {**revisions, **peer_fields})
            yield member
        compacted = {
            "leader-compact-revision": after.compact_revision,
            "follower-compact-revision": peer.compact_revision,
        }
        if peer.compact_revision > after.compact_revision:
            log.warn(
                "compact revision from follower must be less than or equal to leader's", {**compacted, **peer_fields}
            )
            yield member
        if peer.compact_revision == before.compact_revision and peer.hash != before.hash:
            hashes = {"leader-hash": before.hash, "follower-hash": peer.hash}
            log.warn("same compact revision then hashes must match", {**compacted, **hashes, **peer_fields})
            yield member


class CompactionComparison(NamedTuple):
    """The result of comparing the hashes that the members computed for one compaction.

    ``is_final`` is true if a hash differed or if all members reported the same hash. It is false if the comparison was
    inconclusive because some member had no hash for this compaction.
    """

    is_final: bool
    corrupt: tuple[int, ...] = ()  # member IDs, or 0 if the corrupt member cannot be identified


NOT_COMPARED = CompactionComparison(is_final=False)


def compare_compaction_hashes(leader: int, own: HashResult, peers: PeerHashes, log: Logger) -> CompactionComparison:
    """Compare the members' hashes for one compaction. A member that disagrees with the majority counts as corrupt."""
    by_hash: dict[int, list[int]] = {own.hash: [leader]}
    compared = 0
    for member, peer in peers.items():
        if peer is None or peer.compact_revision != own.compact_revision:
            log.warn("Skipped peer's hash", _skipped(leader, own, member, peer, len(peers)))
            continue
        compared += 1
        by_hash.setdefault(peer.hash, []).append(member)
    if len(by_hash) == 1:
        if compared == len(peers):
            log_fields = {"revision": own.hash_revision, "compactRevision": own.compact_revision}
            log.info("successfully checked hash on whole cluster", {"number-of-peers-checked": compared, **log_fields})
        return CompactionComparison(compared == len(peers))
    return CompactionComparison(True, _minority(leader, own, by_hash, len(peers) + 1, log))


def _skipped(leader: int, own: HashResult, member: int, peer: PeerHash | None, peers: int) -> Fields:
    reason = "no response"
    if peer is not None:
        peer_revision, own_revision = f"{peer.compact_revision}", f"{own.compact_revision}"
        reason = f"the peer's CompactRevision {peer_revision} doesn't match leader's CompactRevision {own_revision}"
    ids = {"leader-id": format_id(leader), "peer-id": format_id(member)}
    return {"number-of-peers": peers, **ids, "reason": reason}


def _minority(
    leader: int, own: HashResult, by_hash: dict[int, list[int]], members: int, log: Logger
) -> tuple[int, ...]:
    log_fields: dict[str, object] = {
        "leader-id": format_id(leader),
        "leader-revision": own.hash_revision,
        "leader-compact-revision": own.compact_revision,
        "leader-hash": own.hash,
    }
    right = next((hash for hash, ids in by_hash.items() if len(ids) > members // 2), None)
    if right is None:
        log.error(
            "Detected compaction hash mismatch but cannot identify the corrupted members, "
            "so intentionally set the memberID as 0",
            log_fields,
        )
    others = {hash: ids for hash, ids in by_hash.items() if hash != right}
    for hash, ids in others.items():
        which = {"peer-hash": hash, "peer-ids": ",".join(map(format_id, ids)), "quorum-exist": right is not None}
        log.error("Detected compaction hash mismatch", {**log_fields, **which})
    return (0,) if right is None else tuple(id for ids in others.values() for id in ids)
