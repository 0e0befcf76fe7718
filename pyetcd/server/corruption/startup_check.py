"""Compares the data of a restarting member with the data of its peers.

The comparison runs before the member exchanges any other messages with its peers.
"""

from __future__ import annotations

from pyetcd.member.member import Member
from pyetcd.operations.config.config import Config
from pyetcd.operations.config.initial_cluster import format_id
from pyetcd.operations.config.peer_tls import peer_contexts
from pyetcd.operations.logs.logger import Fields, Logger
from pyetcd.server.corruption.peer_hashes import PATH, PeerHash, peer_hash, request_body
from pyetcd.server.joining.existing_cluster import REQUEST_ERRORS, get_json
from pyetcd.state.mvcc.hashes import HashResult
from pyetcd.transport.tls.client_contexts import ClientContexts


def count_mismatches(member: Member, config: Config, own: HashResult, log: Logger) -> int:
    """Return the number of peers whose hash differs from this member's hash ``own`` at the same revision.

    This call blocks.

    Peers that do not respond, are lagging, or have a different compact revision are not counted.
    """
    context = peer_contexts(config)
    count = 0
    for other in member.membership.sorted():
        if other.id == member.id:
            continue
        found = _query_peer(other.peer_urls, own.hash_revision, context, config.request_timeout)
        if found is None:
            log.warn("failed hash kv request", {**_local(member, own), "remote-peer-id": format_id(other.id)})
        elif found.hash != own.hash:
            same = found.compact_revision == own.compact_revision
            what = "hash" if same else "compact revision"
            log.warn(f"found different {what} values from remote peer", _both(member, own, other.id, found))
            count += same
    return count


def _query_peer(urls: tuple[str, ...], revision: int, context: ClientContexts, timeout: float) -> PeerHash | None:
    for url in urls:
        try:
            return peer_hash(get_json(url, PATH, context, timeout, request_body(revision))[1])
        except REQUEST_ERRORS:
            continue
    return None


def _local(member: Member, own: HashResult) -> Fields:
    return {
        "local-member-id": format_id(member.id),
        "local-member-revision": own.hash_revision,
        "local-member-compact-revision": own.compact_revision,
        "local-member-hash": own.hash,
    }


def _both(member: Member, own: HashResult, other: int, found: PeerHash) -> Fields:
    return {
        **_local(member, own),
        "remote-peer-id": format_id(other),
        "remote-peer-revision": found.revision,
        "remote-peer-compact-revision": found.compact_revision,
        "remote-peer-hash": found.hash,
    }
