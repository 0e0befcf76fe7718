"""Undo a cutover's changes to the source cluster once the changes are no longer needed.

A cutover makes two changes to the source:

- The fence blocks client writes.
- The migration lock (``Claim``) is a key that prevents other migrations from cutting over.
"""

from __future__ import annotations

import os
import time
from dataclasses import asdict
from threading import Event
from typing import Any

from pyetcd.command_line.redact_args import program_only
from pyetcd.remote_cluster.client import ClusterClient
from pyetcd.remote_cluster.recent_errors import ErrorTracker

from ..background_task_names import FENCE
from ..journal import Journal
from ..options import Options
from ..states import PRIMARY_STATES, State
from .copied_data_dir_check import PrimaryLease
from .fences import PASSWORD, RESPONSE_TIMEOUT_SECONDS, ROOT, CommandFence, Fence, make_fence
from .migration_lock import Claim


class ActiveFence:
    """Unblocks writes to the source cluster and releases the migration lock after a cutover attempt.

    The state file records the write block (the fence) and the lock, so this class can remove both even after the
    migration process has restarted.

    ``shutdown`` is an event that the caller sets when the process begins to shut down. A user-supplied fence command
    then gets less time to finish.
    """

    def __init__(
        self,
        options: Options,
        source: ClusterClient,
        journal: Journal,
        troubles: ErrorTracker,
        shutdown: Event | None = None,
    ) -> None:
        self.source = source
        self.journal = journal
        self.claim = Claim(source, journal, options.name, options.serves)
        self.presence = PrimaryLease(source, journal)
        self.troubles = troubles
        self._options = options
        self._shutdown = shutdown
        self._lowered: dict[str, Any] | None = None  # a fence that is lowered but still in the state file
        if password := (journal.get("fence") or {}).get("password"):
            source.log_in_as(ROOT, password)

    def recovery_record(self) -> dict[str, Any]:
        """Return the values to save in the state file before writes to the source are blocked.

        The values are the current time and the source's connection settings. If this process is killed, a later command
        uses them to unblock the source.
        """
        access = asdict(self._options.access)
        for file in ("ca", "certificate", "key"):
            access[file] = access[file] and os.path.abspath(access[file])
        return {"closed": {"since": time.time(), "endpoints": list(self._options.endpoints), "access": access}}

    def try_lower(self) -> None:
        """Unblock writes to the source, unless the migration's state requires them to stay blocked.

        The method records an error instead of raising it. The migration retries periodically.
        """
        try:
            self.lower_unless_needed()
        except Exception as error:
            self.troubles.stands_still(FENCE, error)

    def lower_unless_needed(self) -> None:
        """Unblock writes to the source, unless the current state of the migration requires the fence."""
        state, fence = self.journal.state, self._recorded_fence()
        if state not in PRIMARY_STATES:
            self.lower()
        elif state is State.REVERSING and fence is not None and not fence.lasts:
            self._lower_fence()
            self.journal.note(fence=None)

    def lower(self) -> None:
        """Unblock writes to the source and release the migration lock, regardless of the migration's state.

        The lock is released last, so that no other migration can start a cutover while writes are still blocked.
        """
        if any(self.journal.get(name) is not None for name in ("fence", "claim", "closed")):
            self._lower_fence()
            self.presence.end(RESPONSE_TIMEOUT_SECONDS)
            self.claim.release()
            self.journal.note(fence=None, claim=None, closed=None)

    def _lower_fence(self) -> None:
        record, fence = self.journal.get("fence"), self._recorded_fence()
        if fence is not None and record is not self._lowered:
            fence.lower()
            self._lowered = record

    def _recorded_fence(self) -> Fence | None:
        record = self.journal.get("fence")
        if record is None:
            return None
        kind = record["kind"]
        if kind == "command":
            return CommandFence(self.source, self.journal, record["command"], record["undo"], self._shutdown)
        return make_fence(self.source, self.journal, kind)

    def describe_access(self) -> str:
        """Return a message that says whether writes to the old cluster are blocked, and how to unblock them."""
        if self.journal.state is State.DONE and "old_cluster" in self.journal.get("cutover", {}):  # after a promotion
            return str(self.journal.get("cutover")["old_cluster"])
        record = self.journal.get("fence") or {}
        if record.get("kind") == "command":
            return (
                f"fenced: the command {program_only(record['command'])} blocked writes, and only your "
                "--unfence-command unblocks them"
            )
        if record.get("kind") != "auth":
            return "not fenced: clients can write to the old cluster"
        undone = (
            "To unblock writes, either return to the old cluster with 'pyetcd migrate rollback', or complete the "
            "migration with 'pyetcd migrate stop --complete --unfence'"
        )
        if "password" not in record:
            return f"fenced: writes are blocked for all users except root and {self.source.access.user}. {undone}"
        path, endpoints = self.journal.folder / PASSWORD, ",".join(self.source.endpoints)
        return (
            f"fenced: the cutover enabled authentication to block client writes. The root password is in {path}. "
            f"{undone}. To remove the fence manually, "
            f'run: ETCDCTL_USER="root:$(cat {path})" etcdctl --endpoints={endpoints} auth disable'
        )
