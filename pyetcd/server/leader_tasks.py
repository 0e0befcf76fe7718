"""The leader's periodic tasks: lease expiry, auto-compaction and corruption checks.

These tasks are stopped while the member mirrors another cluster during a migration.
"""

from __future__ import annotations

from pyetcd.member.auto_compaction import AutoCompaction
from pyetcd.member.member import Member
from pyetcd.operations.config.auto_compaction import auto_compactor
from pyetcd.operations.config.config import Config
from pyetcd.server.corruption.checks import CorruptionChecks


class LeaderTasks:
    """Schedules lease expiry, auto-compaction and corruption checks.

    The timers of these tasks run on every member, so that they continue after a leader change. Each task does its work
    only while its member is the leader.

    These tasks are stopped while this member only replicates another cluster for ``pyetcd migrate``.
    """

    def __init__(self, config: Config, member: Member, corruption: CorruptionChecks) -> None:
        self._config = config
        self._member = member
        self._corruption = corruption
        self._auto_compaction: AutoCompaction | None = None

    def start(self) -> None:
        self._corruption.start()
        self._member.leadership.start_expiry()
        schedule = auto_compactor(
            self._config.auto_compaction_mode,
            self._config.auto_compaction_retention,
            self._member.now(),
            self._member.store.revision,
        )
        if schedule is not None:
            self._auto_compaction = AutoCompaction(self._member, schedule)
            self._auto_compaction.start()

    def stop(self) -> None:
        self._corruption.stop()
        self._member.leadership.stop_expiry()
        if self._auto_compaction is not None:
            self._auto_compaction.stop()
            self._auto_compaction = None
