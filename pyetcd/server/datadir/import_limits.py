"""Finds what an import cannot handle in an etcd data directory (docs/guides/migration/in-place.md)."""

from __future__ import annotations

from collections.abc import Iterator

from pyetcd.base.cluster_version import FIRST_VERSION, OLDEST_PEER, parse_stored
from pyetcd.server.datadir.etcd_directory import ImportedMemberInfo
from pyetcd.server.datadir.raft_members import format_ids

_SHOWN_KEYS = 3
_COPY = "copy the running cluster with 'pyetcd migrate --from'"
OLD_PEER_ADVICE = (
    f"A pyetcd member would crash the members of etcd 3.4. Upgrade all members to etcd 3.5 first, or {_COPY}"
)


def import_problems(found: ImportedMemberInfo, *, has_peers: bool, is_forced: bool, drops_v2: bool) -> Iterator[str]:
    """Yield the reasons to refuse the import, each with its remedy. ``is_forced`` means --force-new-cluster."""
    if found.unproven and not is_forced:
        yield (
            f"the voters and any v2 keys cannot be determined ({found.unproven}). Replace this member, or pass "
            "--force-new-cluster to start a single-node cluster with its v3 data"
        )
    if found.v2_keys and not drops_v2:
        more = f" and {len(found.v2_keys) - _SHOWN_KEYS} more" if len(found.v2_keys) > _SHOWN_KEYS else ""
        yield (
            f"it may have v2 keys ({', '.join(map(repr, found.v2_keys[:_SHOWN_KEYS]))}{more}), "
            "and pyetcd has no v2 API. "
            "Move this data to the v3 API, or pass --v2-deprecation=write-only-drop-data to import without it"
        )
    if has_peers:
        yield from _cluster_problems(found)


def _cluster_problems(found: ImportedMemberInfo) -> Iterator[str]:
    latest = found.committed_membership()
    version = parse_stored(latest.version) if latest.version else None
    # Every release uses FIRST_VERSION until all members have started.
    if version and version < OLDEST_PEER and (version != FIRST_VERSION or not found.stores_term):
        yield f"the member belongs to a multi-node cluster of version {version.short}. {OLD_PEER_ADVICE}"
        return
    if unknown := [id for id, member in latest.members.items() if not member.peer_urls]:
        yield f"etcd has lost the URLs of these members: {format_ids(unknown)}. Instead, {_COPY}"
    for id in found.membership.conf_state().learners:
        listed, learner = found.stored.members.get(id), found.membership.members[id]
        # etcd would accept and reject other membership changes than pyetcd.
        if id in latest.members and listed and (not listed.is_learner or listed.peer_urls != learner.peer_urls):
            yield (
                f"member {id:x} is a learner in Raft, but etcd lists it as a voter since a 'member update'. Run "
                f"'etcdctl member remove {id:x}', and add the member again"
            )
