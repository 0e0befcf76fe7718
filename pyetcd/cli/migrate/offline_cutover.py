"""Runs ``pyetcd migrate cutover --force`` while the migration process is not running."""

from __future__ import annotations

import os
from collections.abc import Callable
from pathlib import Path
from typing import Any

from pyetcd.cli.migrate.config import lock_data_dir, quiet_member_config, without_ports
from pyetcd.cli.migrate.run_new_member import FinalTask, serve_mirror
from pyetcd.migrate.errors import MigrateError
from pyetcd.migrate.methods.mirror.forced_cutover import STEPS, loss_report, promote, state_condition
from pyetcd.migrate.methods.move.promotion import promote_target
from pyetcd.migrate.mirror_interface import MirrorMember
from pyetcd.migrate.state.state_file import StateFile
from pyetcd.migrate.switch.lost_source import source_condition
from pyetcd.migrate.switch.preconditions import conditions_as_json, require_all
from pyetcd.operations.config.raw_flag_values import FatalExit
from pyetcd.operations.logs.logger import Level, Logger
from pyetcd.server.datadir.classify import MIGRATE_KINDS, MOVE_KINDS, classify_directory
from pyetcd.server.datadir.revision_bump import Bump, ClockBehind, clock_bump


def resolve_bump(bump: Bump, report: dict[str, Any]) -> int:
    """Return the value of --bump-revision as a number. ``report`` is the loss report of a forced cutover."""
    try:
        return bump if isinstance(bump, int) else clock_bump(report["revision"], report["source_revision"])
    except ClockBehind as error:
        raise MigrateError(str(error)) from None


def promote_stopped_mirror(
    data_dir: Path,
    announce: Callable[[dict[str, Any]], object],
    *,
    dry_run: bool,
    assume_source_lost: bool = False,
    bump_revision: Bump = 0,
) -> dict[str, Any]:
    """Force a cutover, so that the stopped pyetcd member in ``data_dir`` takes over from the source cluster.

    Return a report of the writes that may not have reached the member. Before the cutover, the function calls
    ``announce`` with the planned steps and the report. If ``dry_run`` is true, the function only returns the planned
    steps and the report.

    Raises MigrateError in these cases:

    - ``data_dir`` has no migration, or another process is using the directory.
    - The member cannot be started, or stops before the cutover has finished.
    - The member has no complete copy of the data, the member has already taken over, or a server still listens at an
      address of the source cluster. A dry run does not raise an error for these three problems. It returns them in the
      ``obstacles`` field, without the report.
    """
    if not StateFile(data_dir).path.exists():
        raise MigrateError(f"no migration found in {data_dir}")
    lock_fd = lock_data_dir(str(data_dir), MIGRATE_KINDS)
    try:
        state_file = StateFile(data_dir)
        conditions = [state_condition(state_file.state, has_copy=classify_directory(str(data_dir)).has_member)]
        if conditions[0].met:
            conditions.append(source_condition(state_file, is_assumed=assume_source_lost))
        plan = {"steps": list(STEPS), **conditions_as_json(conditions), "warnings": []}
        if dry_run and plan["obstacles"]:
            return plan
        require_all(conditions)

        def work(member: MirrorMember) -> dict[str, Any]:
            bump = resolve_bump(bump_revision, loss_report(state_file, member.revision))
            report = loss_report(state_file, member.revision, bump=bump)
            if dry_run:
                return plan | report
            announce(plan | report)
            promote(member, state_file, report)
            return report

        return _with_member(data_dir, FinalTask(work))
    finally:
        os.close(lock_fd)


def promote_stopped_move(
    data_dir: Path, announce: Callable[[dict[str, Any]], object], **request: Any
) -> dict[str, Any]:
    """Do the same as ``promote_stopped_mirror`` for the remote target of a move."""
    lock_fd = lock_data_dir(str(data_dir), MOVE_KINDS)
    try:
        report = promote_target(StateFile(data_dir), request)
    finally:
        os.close(lock_fd)
    if not request["dry_run"]:
        announce(report)
    return report


def _with_member(data_dir: Path, task: FinalTask) -> dict[str, Any]:
    """Start the member in ``data_dir`` without listening on any port, run ``task``, and return the task's result.

    A cutover needs a running member, because the member's last revision is known only after WAL replay.
    """
    try:
        config = quiet_member_config(str(data_dir), [])
    except FatalExit as ending:
        raise MigrateError(ending.reason or ending.text.strip()) from None
    serve_mirror(without_ports(config), Logger(level=Level.ERROR), task.start)
    return task.result()
