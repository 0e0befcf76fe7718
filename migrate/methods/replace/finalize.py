"""Finalize a rolling replacement, so that members stop emulating an older etcd version.

The members then report their real version, and older versions cannot join. This module does no I/O.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from ...errors import MigrateError
from .membership_model import ClusterView, MemberPair


def mark_for_completion(view: ClusterView, pairs: Sequence[MemberPair]) -> list[MemberPair]:
    """Return copies of the (old member, new member) pairs, marked for the final stage of the migration.

    In that stage, each pyetcd member restarts without ``--compat-release``. The member then reports version 3.7 instead
    of emulating an older etcd version.

    Raises MigrateError if the cluster still has etcd members, or if a member does not respond before the first restart.
    """
    new = {member.id for each in pairs if (member := each.new_member(view))}
    etcd_members = [each.display_name for each in view.members if each.id not in new]
    if etcd_members:
        raise MigrateError(
            "cannot complete the migration, because these members have not been replaced with pyetcd yet: "
            f"{', '.join(etcd_members)}. Run 'pyetcd migrate replace start' and wait for it to finish"
        )
    unresponsive = [each.display_name for each in view.members if not each.is_healthy]
    if unresponsive and not any(each.completes for each in pairs):  # A resumed run waits for the restarting member.
        raise MigrateError(
            f"cannot complete the migration, because these members do not respond: {', '.join(unresponsive)}. Start "
            "them, and try again"
        )
    return [replace(each, completes=True) for each in pairs]


def restart_prefix(program: Sequence[str]) -> list[str]:
    """Return the wrapper command ``pyetcd migrate replace restart``, to put before a member's command line.

    The wrapper stops the running member and then executes the command line. ``program`` is the command that runs
    pyetcd.
    """
    flags = next((at for at, arg in enumerate(program) if arg.startswith("--")), len(program))
    return [*program[:flags], "migrate", "replace", "restart"]
