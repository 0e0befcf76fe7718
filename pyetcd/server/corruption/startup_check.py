"""Compares the data of a restarting member with the data of its peers.

The comparison runs before the member exchanges any other messages with its peers.
"""

from __future__ import annotations

from functools import partial

from pyetcd.consensus.rafthttp.http_client import HTTPResponse
from pyetcd.member.member import Member
from pyetcd.operations.config.config import Config
from pyetcd.operations.config.initial_cluster import format_id
from pyetcd.operations.logs.logger import Fields, Logger
from pyetcd.server.corruption.peer_hashes import PATH, PeerHash, peer_hash, request_body
from pyetcd.server.joining.startup_requests import startup_requests
from pyetcd.state.mvcc.hashes import HashResult


def count_mismatches(member: Member, config: Config, own: HashResult, log: Logger) -> int:
    """Return the number of peers whose hash differs from this member's hash ``own`` at the same revision.

    This call blocks.

    Peers that do not respond, are lagging, are in another cluster, or have a different compact revision are not
    counted.
    """
    count = 0
    with startup_requests(config, config.request_timeout, member.cluster_id) as requests:
        for other in member.membership.sorted():
            if other.id == member.id:
                continue
            failed = partial(_log_failure, log, {**_local(member, own), "remote-peer-id": format_id(other.id)})
            for found in requests.get([other.peer_urls], PATH, _parse_hash, request_body(own.hash_revision), failed):
                if found.hash != own.hash:
                    same = found.compact_revision == own.compact_revision
                    what = "hash" if same else "compact revision"
                    log.warn(f"found different {what} values from remote peer", _both(member, own, other.id, found))
                    count += same
    return count


def _parse_hash(response: HTTPResponse) -> PeerHash:
    return peer_hash(response.json())


def _log_failure(log: Logger, fields: Fields, error: Exception) -> None:
    log.warn("failed hash kv request", fields, error=str(error))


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
