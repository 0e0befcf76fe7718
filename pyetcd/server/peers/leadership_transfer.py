"""Transfers leadership before a leader stops (docs/protocol/cluster.md#stopping)."""

from __future__ import annotations

from collections.abc import Callable

from pyetcd.base.log_interface import LineLog
from pyetcd.go_compat.flag_values import format_duration
from pyetcd.member.member import Member


class LeadershipTransfer:
    """Transfers leadership to another member at shutdown, if this member is the leader. At most one attempt is made."""

    def __init__(self, member: Member, log: LineLog) -> None:
        self._member = member
        self._log = log
        self._own = {"local-member-id": f"{member.id:x}"}
        self._began = 0.0
        self._cancel: Callable[[], object] = bool
        self._done: Callable[[], object] | None = None  # set during the transfer

    def begin(self, done: Callable[[], object]) -> None:
        """Start transferring leadership to another member.

        ``done`` is called when the transfer succeeds, fails, is skipped or times out.
        """
        member, log, own = self._member, self._log, self._own
        leader = {"current-leader-member-id": f"{member.leader:x}"}
        voters = [id for id, info in member.membership.members.items() if not info.is_learner and id != member.id]
        target = max(voters, key=member.peers.active_for, default=0)
        if not member.is_leader:
            log.info("skipped leadership transfer; local server is not leader", own | leader)
        elif not voters:
            log.info("skipped leadership transfer for single voting member cluster", own | leader)
        elif not member.peers.active_for(target):
            log.warn("leadership transfer failed", own | {"error": "etcdserver: unhealthy cluster"})
        else:
            log.info("leadership transfer starting", own | leader | {"transferee-member-id": f"{target:x}"})
            self._done, self._began = done, member.now()
            self._cancel = member.later(member.limits.request_timeout, self._time_out)
            member.transfer_leader(target)
            return
        done()

    def leader_changed(self) -> None:
        """Handle a leader change, and finish the transfer if another member is now the leader."""
        member = self._member
        if self._done is not None and member.leader not in (0, member.id):
            ids = {"old-leader-member-id": f"{member.id:x}", "new-leader-member-id": f"{member.leader:x}"}
            took = {"took": format_duration(member.now() - self._began)}
            self._log.info("leadership transfer finished", self._own | ids | took)
            self._end()

    def _time_out(self) -> None:
        text = "etcdserver: request timed out, leader transfer took too long"
        self._log.warn("leadership transfer failed", self._own | {"error": text})
        self._end()

    def _end(self) -> None:
        done, self._done = self._done, None
        self._cancel()
        if done is not None:
            done()
