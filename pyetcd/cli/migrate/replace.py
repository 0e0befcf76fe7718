"""The ``pyetcd migrate replace`` command (docs/guides/migration/rolling-replacement.md)."""

from __future__ import annotations

import argparse
import json
import shlex
import shutil
import signal
import sys
from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pyetcd.cli.migrate.replacement_flags import build_replace_parser
from pyetcd.cli.migrate.replacement_status import connect_membership, show_status
from pyetcd.cli.migrate.restart_member import restart
from pyetcd.installation import require_rocksdb
from pyetcd.launch.python_subprocess import python_module

if TYPE_CHECKING:
    from pyetcd.migrate.replace.membership import MembershipClient
    from pyetcd.migrate.replace.membership_model import MemberPair
    from pyetcd.migrate.replace.new_member_command_line import ServerProgram
    from pyetcd.migrate.replace.replacement_loop import Replacement
    from pyetcd.migrate.replace.state_file import ReplacementState
    from pyetcd.migrate.ui.server import WebServer

FAILED = 1
REPLACED_MESSAGE = "finished: all members have been replaced"
ROLLED_BACK_MESSAGE = "finished: the rollback is complete, and all members run etcd instead of pyetcd again"
NEXT_STEP = "When you no longer need to roll back, run: pyetcd migrate replace complete --data-dir {}"
COMPLETE = (
    "the migration is complete: all members now report version 3.7, and the cluster version will change to 3.7 "
    "automatically within a few seconds"
)


def replace_members(arguments: Sequence[str]) -> int:
    """Run a subcommand and return the exit status. Unknown options are server flags for the new members."""
    import grpc

    from pyetcd.migrate.errors import MigrateError
    from pyetcd.remote_cluster.recent_errors import describe_error

    if arguments[:1] == ["restart"]:  # Used by `complete`. The arguments are a member's command line.
        return restart(arguments[1:])
    parser = build_replace_parser()
    args, server_flags = parser.parse_known_args(list(arguments))
    if server_flags and (args.verb in ("status", "stop") or not server_flags[0].startswith("--")):
        command = parser.selected_by(arguments)
        print(f"{command.prog}: {command.describe_unknown(server_flags[0])}", file=sys.stderr)
        return FAILED
    try:
        return RUN[args.verb](args, server_flags)
    except (MigrateError, grpc.RpcError) as error:
        print(f"Error: {describe_error(error)}", file=sys.stderr)
    return FAILED


def _settings(
    args: argparse.Namespace, server_flags: list[str], record: ReplacementState, direction: str
) -> dict[str, Any]:
    """Return the program, the ``--run`` template and the server flags with which to start new members.

    Each setting comes from the command line, or else from the state file. The state file has separate settings for each
    direction. ``direction`` is TO_PYETCD for a migration, or TO_UPSTREAM for a rollback.
    """
    known = record.settings.get(direction, {})
    return {
        "program": args.program or known.get("program", ""),
        "run": args.run or known.get("run", ""),
        "flags": server_flags or known.get("flags", []),
        "old_tls": known.get("old_tls", {}),
    }


def _program(settings: dict[str, Any], direction: str, pairs: Sequence[MemberPair]) -> ServerProgram:
    """Return the server program that the new members run.

    Raises MigrateError if ``--program`` has an unclosed quote. Also raises MigrateError if this command must start a
    member directly on this machine, and the program is not installed here.
    """
    from pyetcd.migrate.errors import MigrateError
    from pyetcd.migrate.replace.launch import is_local_host
    from pyetcd.migrate.replace.member_pairing import peer_host
    from pyetcd.migrate.replace.new_member_command_line import ServerProgram
    from pyetcd.migrate.replace.server_flags import chosen_quota, program_argv
    from pyetcd.migrate.replace.state_file import TO_PYETCD

    is_pyetcd = direction == TO_PYETCD
    argv = program_argv(settings["program"])
    starts_here = not settings["run"] and any(is_local_host(peer_host(each.joins)) for each in pairs if not each.stays)
    name = "pyetcd" if is_pyetcd else "etcd"
    argv = argv or (_find_program(name) if starts_here else [name])
    if not argv:
        raise MigrateError("etcd was not found in PATH; pass --program /path/to/etcd")
    if starts_here and shutil.which(argv[0]) is None:
        raise MigrateError(f"cannot find the executable {argv[0]}; check --program")
    return ServerProgram(argv, is_pyetcd, settings["flags"], chosen_quota(settings) is not None)


def _find_program(name: str) -> list[str]:
    """Return the command that runs the program ``name`` on this machine, or an empty list if it is not found.

    pyetcd is always found, because the current Python interpreter can run it.
    """
    sibling = Path(sys.executable).parent / name
    if name == "pyetcd":
        require_rocksdb()  # The cluster must not get a new member that cannot start.
        return [str(sibling)] if sibling.exists() else list(python_module("pyetcd.cli.main"))
    path = shutil.which(name)
    return [path] if path else []


# -- Subcommands ----------------------------------------------------------------------------------------------------


def _plan(args: argparse.Namespace, server_flags: list[str]) -> int:
    from pyetcd.migrate.replace.plan import make_replace_plan
    from pyetcd.migrate.replace.state_file import TO_PYETCD, read_replacement, resolve_pairs
    from pyetcd.migrate.replace.tls_settings import with_tls_settings

    record = read_replacement(Path(args.data_dir))
    membership = connect_membership(args, record)
    view = membership.poll()
    pairs = resolve_pairs(record, TO_PYETCD, view, args.new)
    settings = with_tls_settings(_settings(args, server_flags, record, TO_PYETCD), view, pairs, membership.access)
    plan = make_replace_plan(membership, view, pairs, Path(args.data_dir), args.accept_v2_loss, settings)
    print(json.dumps(plan.as_dict(), indent=1) if args.json else plan.text())
    return 0 if plan.possible else FAILED


def _start(args: argparse.Namespace, server_flags: list[str]) -> int:
    from pyetcd.migrate.replace.state_file import TO_PYETCD

    return _run(args, server_flags, TO_PYETCD)


def _rollback(args: argparse.Namespace, server_flags: list[str]) -> int:
    from pyetcd.migrate.replace.state_file import TO_UPSTREAM

    _stop_running(Path(args.data_dir))
    return _run(args, server_flags, TO_UPSTREAM)


def _complete(args: argparse.Namespace, server_flags: list[str]) -> int:
    from pyetcd.migrate.replace.state_file import TO_PYETCD

    return _run(args, server_flags, TO_PYETCD, _prepare_completion)


def _run(args: argparse.Namespace, server_flags: list[str], direction: str, prepare: PrepareStep | None = None) -> int:
    """Run a rolling replacement until all members are replaced or the user stops the command. Return the exit status.

    Args:
        args: The command's parsed options.
        server_flags: The flags for the new members, which are the arguments that the parser did not consume.
        direction: TO_PYETCD to replace etcd members with pyetcd members, or TO_UPSTREAM to roll back.
        prepare: A function that plans the replacement before any member is changed. If the function returns False, the
            command fails. The default is ``_prepare_replacement``.
    """
    from pyetcd.cli.migrate.config import lock_data_dir
    from pyetcd.migrate.background_task_names import IDENTIFIERS
    from pyetcd.migrate.control_socket import CommandHandler, ControlSocket
    from pyetcd.migrate.replace.launch import Launcher
    from pyetcd.migrate.replace.replacement_loop import Replacement
    from pyetcd.migrate.replace.state_file import TO_PYETCD, read_replacement
    from pyetcd.migrate.replace.tls_settings import check_tls
    from pyetcd.migrate.ui.progress_bar import show_progress
    from pyetcd.remote_cluster.recent_errors import ErrorTracker
    from pyetcd.server.datadir.classify import REPLACE_KINDS

    data_dir = Path(args.data_dir)
    lock_data_dir(args.data_dir, REPLACE_KINDS)  # The directory stays locked until the process exits.
    record = read_replacement(data_dir)
    membership = connect_membership(args, record)
    settings = _settings(args, server_flags, record, direction)
    if not (prepare or _prepare_replacement)(record, membership, direction, settings, args):
        return FAILED
    for warning in check_tls(record.settings[direction], record.pairs):
        print(f"Warning: {warning}", file=sys.stderr, flush=True)
    program = _program(settings, direction, record.pairs)
    errors = ErrorTracker(_StderrLogger(), identifiers=IDENTIFIERS)
    launcher = Launcher(data_dir, settings["run"], _print_line)
    replacement = Replacement(record, membership, program, launcher, errors, _print_line)
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: replacement.stop())
    handlers: dict[str, CommandHandler] = {"status": lambda _: replacement.status(), "stop": replacement.handle_stop}
    with ExitStack() as closing:
        closing.callback(ControlSocket(data_dir, handlers, errors).close)
        if args.ui:
            closing.callback(_start_web_ui(args.ui, replacement, data_dir).close)
        closing.enter_context(show_progress(replacement.progress))
        is_finished = replacement.run()
    ends = (
        COMPLETE
        if prepare is _prepare_completion
        else REPLACED_MESSAGE
        if direction == TO_PYETCD
        else ROLLED_BACK_MESSAGE
    )
    _print_line(ends if is_finished else "the replacement has stopped: run the same command again to resume")
    if is_finished:
        _print_line(launcher.describe_members([each.joins for each in record.pairs]))
    if is_finished and ends == REPLACED_MESSAGE:
        _print_line(NEXT_STEP.format(shlex.quote(args.data_dir)))
    return 0


def _start_web_ui(address: str, replacement: Replacement, data_dir: Path) -> WebServer:
    from pyetcd.migrate.replace.web_ui import build_page_model
    from pyetcd.migrate.state_file import STATE_DIR
    from pyetcd.migrate.ui.server import WebServer

    return WebServer(address, build_page_model(replacement), data_dir / STATE_DIR, replacement.errors)


def _prepare_replacement(
    record: ReplacementState,
    membership: MembershipClient,
    direction: str,
    settings: dict[str, Any],
    args: argparse.Namespace,
) -> bool:
    """Resume the saved rolling replacement or begin a new replacement. Return whether the replacement can proceed.

    A new replacement must first pass the preflight checks. If a check fails, the function prints the planned
    replacement and the results of all checks.
    """
    from pyetcd.migrate.replace.listen_addresses import with_listen_urls
    from pyetcd.migrate.replace.plan import make_replace_plan
    from pyetcd.migrate.replace.state_file import resolve_pairs
    from pyetcd.migrate.replace.tls_settings import with_tls_settings

    view = membership.poll()
    found = resolve_pairs(record, direction, view, args.new)
    _program(settings, direction, found)  # Fail early if the program is missing.
    pairs = with_listen_urls(found, view, membership.fetch_argv)
    settings = with_tls_settings(settings, view, pairs, membership.access)
    if found == record.pairs and record.direction == direction:
        record.begin(direction, pairs, settings)
        return True
    accept_v2_loss = args.verb == "rollback" or args.accept_v2_loss  # A rollback must always be possible.
    plan = make_replace_plan(membership, view, pairs, Path(args.data_dir), accept_v2_loss, settings, args.verb)
    if not plan.possible:
        print(plan.text(), file=sys.stderr)
        return False
    record.record_addresses(view, args.source)
    record.begin(direction, pairs, settings)
    return True


def _prepare_completion(
    record: ReplacementState,
    membership: MembershipClient,
    direction: str,
    settings: dict[str, Any],
    args: argparse.Namespace,
) -> bool:
    """Prepare ``pyetcd migrate replace complete``, the last step of a rolling replacement. Always return True.

    The function records in the state file that each pyetcd member must restart without ``--compat-release``. The
    members then stop emulating an older etcd version and report version 3.7.

    Raises MigrateError in these cases:

    - An etcd member is still in the cluster, a member is down, or a rollback has started.
    - The saved ``--run`` option has no ``{command}`` placeholder for the new flags, and the user did not pass ``--run``
      again.
    """
    from pyetcd.migrate.errors import MigrateError
    from pyetcd.migrate.replace.finalize import mark_for_completion
    from pyetcd.migrate.replace.listen_addresses import with_listen_urls
    from pyetcd.migrate.replace.state_file import resolve_pairs
    from pyetcd.migrate.replace.tls_settings import with_tls_settings

    if record.pairs and record.direction != direction:
        raise MigrateError(
            "cannot complete the migration after a rollback has started. To migrate to pyetcd again, run 'pyetcd "
            "migrate replace start'. When all members have been replaced, run 'pyetcd migrate replace complete' again"
        )
    if "{command}" not in (settings["run"] or "{command}") and not args.run:
        raise MigrateError(
            "cannot remove --compat-release from the members' flags, because the saved --run template has no "
            "{command} placeholder. The flag --compat-release makes pyetcd emulate an older etcd version. Remove "
            "the flag from each member's configuration yourself. Then try again with a --run template that restarts "
            "a member, such as 'ssh {host} systemctl restart {name}'"
        )
    view = membership.poll()
    pairs = mark_for_completion(view, resolve_pairs(record, direction, view, args.new))
    pairs = with_listen_urls(pairs, view, membership.fetch_argv)
    settings = with_tls_settings(settings, view, pairs, membership.access)
    record.record_addresses(view, args.source)
    record.begin(direction, pairs, settings)
    return True


def _stop_running(data_dir: Path) -> None:
    """Stop any ``pyetcd migrate replace`` process that is using ``data_dir``, so that a rollback can begin."""
    from pyetcd.migrate.control_socket import NotRunning, stop_process

    with suppress(NotRunning):
        stop_process(data_dir)


def _stop(args: argparse.Namespace, _: list[str]) -> int:
    from pyetcd.migrate.control_socket import stop_process

    stop_process(Path(args.data_dir))
    return 0


def _print_line(text: str) -> None:
    print(text, flush=True)


class _StderrLogger:
    """A logger that prints unexpected errors to standard error as plain text."""

    def info(self, text: str, /, **fields: Any) -> None:
        self.error(text, **fields)

    def warn(self, text: str, /, **fields: Any) -> None:
        self.error(text, **fields)

    def error(self, text: str, /, **fields: Any) -> None:
        print(f"{text.removeprefix('mirror: ')}: {', '.join(map(repr, fields.values()))}", file=sys.stderr, flush=True)


PrepareStep = Callable[["ReplacementState", "MembershipClient", str, dict[str, Any], argparse.Namespace], bool]
RUN: dict[str, Callable[[argparse.Namespace, list[str]], int]] = {
    "plan": _plan,
    "start": _start,
    "status": show_status,
    "rollback": _rollback,
    "complete": _complete,
    "stop": _stop,
}
