"""Keeps a repaired member out of Raft until a quorum has confirmed the member's data.

With its earlier voters, the member may have committed entries that a true quorum never stored. Raft assumes that this
cannot happen, and would overwrite either these entries or those of the other members.
"""

from __future__ import annotations

from twisted.internet.defer import Deferred

from pyetcd.base.event_loop_interface import run_in_slices
from pyetcd.errors import EtcdError
from pyetcd.member.applier import TERM
from pyetcd.member.member import Member
from pyetcd.pb import raft_pb2 as raft
from pyetcd.server.datadir.membership_repair import set_import_status
from pyetcd.server.datadir.origin import VERIFIED
from pyetcd.server.peers.peer_requests import PeerRequests
from pyetcd.server.voters.disagreement import REMEDY
from pyetcd.state.mvcc.backend import Bucket
from pyetcd.state.mvcc.hashes import HashResult

FIRST_PAUSE, LONGEST_PAUSE = 0.2, 10.0


class Quarantine:
    """Admits a member in three steps.

    1. A quorum has the member's keys, so no snapshot can discard a write.
    2. The member's log continues in a leader's log, or the member wins an election.
    3. A quorum still has the member's keys. Two leaders can have used the same term, which step 2 cannot detect.
    """

    def __init__(self, member: Member, peers: PeerRequests, directory: str) -> None:
        self.may_campaign = False
        self._member = member
        self._peers = peers
        self._directory = directory
        self._is_listening = False
        self._index = self._term = 0  # of the last entry that the member had committed
        self._leader_commit = 0
        self._has_conflict = False

    def admits(self, encoded: bytes) -> bool:
        """Return whether Raft may receive a raftpb.Message."""
        if not self._is_listening or self._has_conflict:
            return False
        message = raft.Message.FromString(encoded)
        if message.type not in (raft.MsgApp, raft.MsgHeartbeat):
            return True
        if message.term < self._term:  # A response would depose that leader.
            return False
        if message.type == raft.MsgApp and message.index <= self._index:
            terms = {message.index: message.logTerm} | {each.Index: each.Term for each in message.entries}
            if terms.get(self._index) != self._term:
                self._has_conflict = self._index in terms
                return False
        if message.commit >= self._index:
            self._leader_commit = self._leader_commit or message.commit
        return True

    async def run(self) -> None:
        """Compare the member with its peers until they agree, and log what the member waits for."""
        member, pause, reported = self._member, FIRST_PAUSE, ""
        while member.applied_index < member.commit_index:
            await self._peers.sleep(FIRST_PAUSE)
        self._index, self._term = member.applied_index, int.from_bytes(member.backend.get(Bucket.META, TERM) or b"")
        while obstacle := await self._advance():
            if obstacle != reported:
                reported, pause = obstacle, FIRST_PAUSE
                text = "this member may have accepted writes without a quorum, and serves only after one confirms them"
                member.log.warn(text, waits_because=obstacle, if_this_persists=REMEDY)
            await self._peers.sleep(pause)
            pause = min(1.5 * pause, LONGEST_PAUSE)
        set_import_status(self._directory, VERIFIED)
        member.log.info("a quorum has confirmed the data of this member")

    async def _advance(self) -> str:
        """Return what the member waits for, or "" if it is confirmed."""
        member = self._member
        if self._has_conflict:
            self.may_campaign = False
            return f"the leader's log has a different entry {self._index}"
        has_joined = member.is_leader or 0 < self._leader_commit <= member.applied_index
        hashed: Deferred[HashResult | EtcdError] = Deferred()
        run_in_slices(member.store.hash_kv_steps(0, cached=False), member.soon, hashed.callback)
        own = await hashed
        if isinstance(own, EtcdError):
            return f"it cannot compute its hash: {own}"
        voters = member.membership.conf_state().voters
        problems, is_behind = await self._compare(own, [id for id in voters if id != member.id])
        self._is_listening = 2 * len(problems) < len(voters)
        self.may_campaign = self._is_listening and not is_behind
        if not self._is_listening:
            return "; ".join(problems)
        return "" if has_joined else "no leader has accepted its log yet"

    async def _compare(self, own: HashResult, others: list[int]) -> tuple[list[str], bool]:
        """Return why some voters do not confirm ``own``, and whether any voter has later writes."""
        membership, lists = self._member.membership, await self._peers.member_lists()
        known = {*membership.members, *membership.removed}
        problems, is_behind = [], False
        for id in others:
            theirs = latest = await self._peers.fetch_hash(id, 0) if id in lists else None
            if latest and latest.revision > own.hash_revision:
                theirs, is_behind = await self._peers.fetch_hash(id, own.hash_revision), True
            if latest is None:
                problem = "does not respond"
            elif any(each.id not in known and not each.is_learner for each in lists[id]):
                problem = "disagrees about the voters"
            elif latest.revision < own.hash_revision:
                problem = f"lacks this member's writes up to revision {own.hash_revision}"
            elif theirs is None or theirs.compact_revision != own.compact_revision:
                problem = "was compacted at another revision, so the data cannot be compared"
            elif theirs.hash != own.hash:
                problem = f"has different data at revision {own.hash_revision}"
            else:
                continue
            problems.append(f"member {id:x} {problem}")
        return problems, is_behind
