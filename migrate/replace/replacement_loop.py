"""Replace the members of a cluster by repeatedly polling the cluster and performing the next step."""

from __future__ import annotations

import threading
import time
from collections import deque
from collections.abc import Callable
from dataclasses import replace
from typing import Any

from pyetcd.remote_cluster.recent_errors import EXPECTED_ERRORS, ErrorTracker, describe_error

from ..errors import MigrateError
from .finalize import restart_prefix
from .launch import Launcher
from .member_pairing import correct_pairs
from .membership import Membership
from .membership_model import ClusterView, MemberPair
from .start_command_line import Program, command_line
from .state_file import ReplaceRecord
from .status import summary
from .steps import Action, next_pair, next_step, successor

POLL_SECONDS = 0.25
QUIET_SECONDS = 10.0  # how long a step can wait before the reason is printed
COMPONENT = "the replacement"  # the component name in the status if the replacement stalls
MAX_OUTPUT_LINES = 100  # number of recent output lines to keep


class Replacement:
    """Replaces the members of a cluster one at a time, until all old members have left or ``stop`` is called.

    One thread runs the replacement, and any thread may query it.
    """

    def __init__(
        self,
        record: ReplaceRecord,
        membership: Membership,
        program: Program,
        launcher: Launcher,
        troubles: ErrorTracker,
        output: Callable[[str], None],
    ) -> None:
        self.record = record
        self.troubles = troubles
        self.waits_for = ""
        self.step = ""
        self.view: ClusterView | None = None
        self.has_ended = False
        self.said: deque[dict[str, Any]] = deque(maxlen=MAX_OUTPUT_LINES)
        """The recent output lines, each with its ``text`` and its Unix time ``at``."""
        self._membership = membership
        self._program = program
        self._launcher = launcher
        self._output = output
        self._polled, self._since, self._printed_reason = 0.0, time.monotonic(), ""
        self._stopped = threading.Event()

    def stop(self) -> None:
        """Stop after the current step. The user can resume by running ``pyetcd migrate replace`` again."""
        self._stopped.set()

    def end(self, _: dict[str, Any]) -> dict[str, Any]:
        """Handle a stop request from the control socket."""
        self.stop()
        return {"stopping": True}

    def run(self) -> bool:
        """Replace the members. Return True if the replacement finished, or False if it was stopped."""
        while not self._stopped.is_set() and not self.record.is_over:
            try:
                self._run_once()
            except EXPECTED_ERRORS as problem:  # etcd often rejects requests temporarily during membership changes
                self._wait_for(describe_error(problem))
            except Exception as problem:  # also retried, after the next poll
                self.troubles.stands_still(COMPONENT, problem)
            self._stopped.wait(0 if self.record.is_over else POLL_SECONDS)
        self.has_ended = True
        return self.record.is_over

    def _run_once(self) -> None:
        """Poll the cluster once, and perform at most one step."""
        self.view = view = self._membership.poll()
        self._polled = time.time()
        known, self.record.exchanges = self.record.exchanges, correct_pairs(view, self.record.exchanges)
        if self.record.record_addresses(view) or known != self.record.exchanges:
            self.record.write()
        exchange = next_pair(view, self.record.exchanges)
        if exchange is None:
            self.record.is_over = True
            self.record.write()
            return
        step = next_step(view, exchange)
        assert step is not None, "next_pair returned a finished replacement"
        self._announce(step.describe(exchange))
        if obstacle := step.obstacle(view, exchange):
            self._wait_for(obstacle)
            return
        self._act(step.act, view, exchange)
        self.waits_for = ""

    def _announce(self, text: str) -> None:
        if text != self.step:
            self.step, self._since, self._printed_reason = text, time.monotonic(), ""
            self._report(text)

    def _wait_for(self, why: str) -> None:
        """Record why the current step cannot run yet, and print the reason after a long wait."""
        self.waits_for = why
        if why != self._printed_reason and time.monotonic() - self._since > QUIET_SECONDS:
            self._printed_reason = why
            self._report(f"  waiting: {why}")

    def _report(self, text: str) -> None:
        self.said.append({"at": time.time(), "text": text.strip()})
        self._output(f"{time.strftime('%H:%M:%S')} {text}")

    def _act(self, action: Action, view: ClusterView, exchange: MemberPair) -> None:
        new = exchange.new_member(view)
        if action is Action.ADD:
            self._membership.add_learner(view, exchange.joins.peer_urls)
        elif action is Action.START:
            self._start(view, exchange)
        elif action is Action.RESTART:
            self._restart(view, exchange)
        elif action is Action.PROMOTE and new:
            self._membership.promote(view, new.id)
        elif action is Action.COMPARE and self._membership.compare(view):
            self._mark_compared(exchange)
        elif action is Action.HAND_OVER and (next_leader := successor(view, exchange)):
            self._membership.move_leader(view, next_leader.id)
        elif action is Action.REMOVE:
            self._membership.remove(view, exchange.leaver)

    def _command_line(self, view: ClusterView, exchange: MemberPair) -> list[str]:
        return command_line(self._program, exchange, view, str(self.record.path.parent.resolve()))

    def _start(self, view: ClusterView, exchange: MemberPair) -> None:
        """Start the new member of the pair ``exchange``.

        Raises MigrateError if that member has run before, but its data is not under the ``--data-dir`` of
        ``pyetcd migrate replace``.
        """
        new, address, argv = exchange.new_member(view), exchange.joins, self._command_line(view, exchange)
        # Without the member's existing data directory, this command would start the member on an empty directory. The
        # member would forget its Raft votes, and could vote twice in one election.
        if new and new.name and not self._launcher.has_started(address, argv):
            raise MigrateError(
                f"{address.name} does not respond. 'pyetcd migrate replace' cannot restart the member, because the "
                "member's data is not under the directory that you passed to --data-dir. Either restart the member "
                "yourself, or remove it from the cluster"
            )
        self._launcher.start(address, argv)

    def _restart(self, view: ClusterView, exchange: MemberPair) -> None:
        """Restart the new member without ``--compat-release``, so that it stops emulating an older etcd version.

        Raises MigrateError if an earlier restart had no effect, so the member still reports the older version. This can
        happen if a systemd unit overrides the command line.
        """
        new, address = exchange.new_member(view), exchange.joins
        if new and new.answers and self._launcher.start_command_finished(address):
            raise MigrateError(
                f"{address.name} was restarted but still reports version {new.version} instead of 3.7. Remove "
                "--compat-release, which makes pyetcd emulate an older etcd version, from the member's command line, "
                "and restart the member"
            )
        self._launcher.start(address, self._command_line(view, exchange), restart_prefix(self._program.words))

    def _mark_compared(self, exchange: MemberPair) -> None:
        at = self.record.exchanges.index(exchange)
        self.record.exchanges[at] = replace(exchange, compared=True)
        self.record.write()

    def learner(self) -> dict[str, Any]:
        """Return how much of the leader's Raft log the joining learner has applied.

        The result is an empty dictionary if no learner is catching up.
        """
        view = self.view
        if view is None or (leader := view.by_id(view.leader)) is None:
            return {}
        learner = next((each for each in view.members if each.is_learner and each.answers), None)
        if learner is None:
            return {}
        return {"name": learner.display_name, "entry": learner.applied, "of": leader.applied}

    def last_entry(self) -> tuple[float, int | None]:
        """Return the Unix time at which the cluster was last polled, and its leader's applied Raft index at that time.

        The index is None if the cluster had no leader.
        """
        leader = self.view.by_id(self.view.leader) if self.view else None
        return self._polled, leader.applied if leader else None

    def progress(self) -> tuple[str, int, int]:
        """Return the label, the completed amount and the total amount for a progress bar."""
        if learner := self.learner():
            at, last = learner["entry"], learner["of"]
            return f"{self.step}: entry {at:,} of {last:,}", at, last
        return self.waits_for or self.step, 0, 0

    def status(self) -> dict[str, Any]:
        """Return the status for JSON output. Fields without a value are omitted."""
        result = {
            **summary(self.record, self.view),
            "step": self.step,
            "learner": self.learner(),
            "waits_for": self.waits_for,
            "stands_still": self.troubles.standing(),
        }
        return {name: value for name, value in result.items() if value}
