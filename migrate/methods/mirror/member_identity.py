"""Recognize a primary mirror whose data was restored or replaced while the migration was stopped.

Replication would otherwise make the old cluster equal to that data. The record has the entries of ClusterIdentity.
"""

from __future__ import annotations

from contextlib import suppress
from typing import Any

from pyetcd.errors import Compacted
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.identity_evidence import Identity, LogPosition, RaftLog, judge_identity

from ...mirror_interface import MirrorMember
from ...state.changed_clusters import mismatch
from ...state.state_file import StateFile


def member_record(member: MirrorMember) -> dict[str, Any]:
    raft_index = member.status().raftIndex  # The revision must not be older than the index.
    return {"log": [member.revision, raft_index]}


def find_member_mismatch(member: MirrorMember, state_file: StateFile, lock_key: bytes) -> str:
    """Return why the member is not the one that accepted the writes, or "".

    A saved mismatch is final, because the member's clients can hide the evidence with later writes.
    """
    if saved := mismatch(state_file, "target"):
        return saved
    changed = f"the mirror's data in {state_file.data_dir} was restored or replaced after the cutover"
    now, known = LogPosition(member.revision, member.status().raftIndex), state_file.get("member", {}).get("log")
    if now.revision < (replicated := state_file.get("reverse_at", 0)):
        return f"{changed}: it is at revision {now.revision}, but had already reached revision {replicated}"
    if known and judge_identity([RaftLog(LogPosition(*known), now)]).identity is Identity.CHANGED:
        return f"{changed}: its Raft log does not continue the earlier log"
    if known and state_file.get("claim"):
        with suppress(Compacted):
            request = rpc.RangeRequest(key=lock_key, revision=state_file.get("cutover")["revision"], count_only=True)
            if not rpc.RangeResponse.FromString(member.range(request)).count:
                return f"{changed}: its history lacks the migration lock"
    return ""
