"""The ``pyetcd migrate`` command, which migrates a running cluster to pyetcd (docs/guides/migration/overview.md)."""

from __future__ import annotations

import argparse
import gc
import json
import shlex
import sys
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pyetcd.cli.argv_secrets import reexecute
from pyetcd.cli.migrate.export import export
from pyetcd.cli.migrate.flags import access_from_args, build_migrate_parser, split_endpoints, with_credentials
from pyetcd.cli.migrate.replace_flags import build_replace_parser
from pyetcd.cli.startup_error import report_fatal_exit
from pyetcd.command_line.parser import CommandParser
from pyetcd.command_line.redact_args import without_secrets

if TYPE_CHECKING:
    from pyetcd.migrate.migration import Migration
    from pyetcd.migrate.options import Options
    from pyetcd.operations.config.config import Config
    from pyetcd.operations.logs.logger import Logger
    from pyetcd.server.mirror.control import MirrorControl
    from pyetcd.server.process.serve import Process, ServerLike

FAILED = 1
INTERRUPTED = 130  # The status that a shell reports after Ctrl-C.
SETTLED_SECONDS = 1.0  # The delay after which the startup log lines are expected to have been written.


def main(arguments: Sequence[str]) -> int:
    """Run a subcommand and return the exit status. If the arguments begin with an option, run ``start``."""
    argv = list(arguments)
    if argv[:1] == ["replace"]:
        from pyetcd.cli.migrate.replace import replace_members

        return replace_members(argv[1:])
    if argv and argv[0].startswith("-") and argv[0] not in ("-h", "--help"):
        argv.insert(0, "start")
    parser = build_parser()
    args, rest = parser.parse_known_args(argv, argparse.Namespace(words=argv))
    if rest and args.verb not in ("plan", "start"):
        print(f"pyetcd migrate {args.verb}: {parser.selected_by(argv).describe_unknown(rest[0])}", file=sys.stderr)
        return FAILED
    from pyetcd.migrate.errors import MigrateError

    try:
        if args.verb not in ("start", "export"):
            from pyetcd.cli.migrate.lookup import remove_leftover_fence

            remove_leftover_fence(Path(args.data_dir))
        return RUN[args.verb](args, rest)
    except MigrateError as error:
        print(f"Error: {error}", file=sys.stderr)
    except KeyboardInterrupt:
        return INTERRUPTED
    return FAILED


def build_parser() -> CommandParser:
    """Return the parser of ``pyetcd migrate``."""
    parser = build_migrate_parser()
    parser.attach("replace", "Migrate by replacing the members of a cluster one at a time", build_replace_parser())
    return parser


def _options(given: argparse.Namespace, config: Config, flags: Sequence[str]) -> Options:
    from pyetcd.migrate.options import Options

    return Options(
        endpoints=tuple(split_endpoints(given.source)),
        name=config.name,
        serves=tuple(map(str, config.advertise_client_urls)),
        data_dir=Path(given.data_dir),
        access=access_from_args(given),
        max_rate=given.max_rate,
        copy=given.copy,
        overwrite=given.overwrite,
        forward_writes=given.forward_writes,
        ui=given.ui,
        afterwards=_format_command(["pyetcd", f"--data-dir={Path(given.data_dir).absolute()}", *flags]),
    )


def _format_command(words: Sequence[str]) -> str:
    """Format a shell command with one argument per line and with its secrets redacted."""
    return " \\\n  ".join(map(shlex.quote, without_secrets(words)))


# -- Subcommands ----------------------------------------------------------------------------------------------------


def _plan(given: argparse.Namespace, rest: list[str]) -> int:
    from pyetcd.cli.migrate.config import data_dir_problem, member_config
    from pyetcd.migrate.plan import make_plan
    from pyetcd.operations.config.settings import FatalExit
    from pyetcd.remote_cluster.client import ClusterClient

    try:
        config, _ = member_config("plan", given.data_dir, rest, quiet=True)
    except FatalExit as ending:
        return report_fatal_exit(ending)
    source = ClusterClient(split_endpoints(given.source), access_from_args(given))
    plan = make_plan(source, Path(given.data_dir), config.quota_backend_bytes, "auth", data_dir_problem(given.data_dir))
    print(json.dumps(plan.as_dict(), indent=1) if given.json else plan.text())
    return 0 if plan.possible else FAILED


def _status(given: argparse.Namespace, _: list[str]) -> int:
    status = partial(_read_status, Path(given.data_dir))
    if given.watch:
        from pyetcd.migrate.ui.status_table import MigrationRows
        from pyetcd.migrate.ui.terminal import watch

        watch(status, MigrationRows(), given.json)
    else:
        _print(status(), given.json)
    return 0


def _read_status(data_dir: Path) -> dict[str, Any]:
    """Return the status of the running migration, or the saved status if no process is running."""
    from pyetcd.cli.migrate.lookup import send_with_retry
    from pyetcd.migrate.control_socket import NotRunning

    try:
        return send_with_retry(data_dir, "status", timeout=30)
    except NotRunning:
        from pyetcd.migrate.status import recorded_status

        return recorded_status(data_dir)


def _verify(given: argparse.Namespace, _: list[str]) -> int:
    from pyetcd.cli.migrate.lookup import send_with_retry
    from pyetcd.migrate.control_socket import ask
    from pyetcd.migrate.ui.progress_bar import bar, verify_progress

    data_dir = Path(given.data_dir)
    with bar(lambda: verify_progress(ask(data_dir, "status", timeout=30))):
        outcome = send_with_retry(data_dir, "verify", restart=given.restart)
    _print(outcome, given.json)
    return 0 if outcome["passed"] else FAILED


def _cutover(given: argparse.Namespace, _: list[str]) -> int:
    from pyetcd.cli.migrate.lookup import send_with_retry

    names = ("dry_run", "fence", "command", "undo", "max_lag", "max_lag_seconds", "verify_age", "max_pause")
    _print(
        send_with_retry(Path(given.data_dir), "cutover", **{name: getattr(given, name) for name in names}), given.json
    )
    return 0


def _rollback(given: argparse.Namespace, _: list[str]) -> int:
    from pyetcd.cli.migrate.lookup import send_with_retry

    names = ("dry_run", "max_lag", "max_pause")
    _print(
        send_with_retry(Path(given.data_dir), "rollback", **{name: getattr(given, name) for name in names}), given.json
    )
    return 0


def _stop(given: argparse.Namespace, _: list[str]) -> int:
    from pyetcd.cli.migrate.lookup import retry_while_starting, send_with_retry
    from pyetcd.migrate.control_socket import stop_process

    data_dir = Path(given.data_dir)
    if given.complete:
        done = send_with_retry(data_dir, "stop", complete=True, unfence=given.unfence)
    else:
        done = retry_while_starting(data_dir, lambda: stop_process(data_dir))
    _print(done, given.json)
    return 0


def _print(result: dict[str, Any], as_json: bool) -> None:
    if as_json:
        print(json.dumps(result))
        return
    from pyetcd.migrate.cutover.fence_recovery import format_time

    for name, value in result.items():
        text = format_time(value) if name.endswith("_at") else value
        print(f"{name}: {text if isinstance(text, (str, int, float)) else json.dumps(text)}")


# -- Running the mirror ---------------------------------------------------------------------------------------------


def _start(given: argparse.Namespace, rest: list[str]) -> int:
    from pyetcd.cli.migrate.config import lock_data_dir, member_config
    from pyetcd.cli.shutdown_signals import exit_on_next_signal
    from pyetcd.migrate.cutover.fence_recovery import leftover_fence_message
    from pyetcd.operations.config.settings import FatalExit
    from pyetcd.server.datadir.contents import MIGRATED
    from pyetcd.server.process.signals import end_process
    from pyetcd.storage.directory import pass_on_lock

    gc.disable()  # As in serve.py, garbage collection is disabled until the database is loaded.
    try:
        config, log = member_config("start", given.data_dir, rest)
    except FatalExit as ending:
        return report_fatal_exit(ending)
    lock_fd = lock_data_dir(given.data_dir, MIGRATED)
    migration = _migration(given, config, rest, log)
    status = _run(migration, config, log)
    exit_on_next_signal()
    if migration.restart_needed and not migration.shutdown_requested and status == 0:
        log.info("mirror: restarting to load the new copy")
        pass_on_lock(lock_fd)
        reexecute(["migrate", *with_credentials(given.words, migration.options.access)])
    if closed := leftover_fence_message(migration.journal):
        log.error(f"mirror: {closed}; run 'pyetcd migrate status' on this data directory to remove the fence")
    end_process(status)


def _migration(given: argparse.Namespace, config: Config, flags: Sequence[str], log: Logger) -> Migration:
    from pyetcd.migrate.journal import Journal
    from pyetcd.migrate.migration import Migration
    from pyetcd.server.datadir.import_snapshot import MirrorBuilder

    return Migration(_options(given, config, flags), Journal(Path(given.data_dir)), MirrorBuilder(config), log)


def _run(migration: Migration, config: Config, log: Logger) -> int:
    """Copy the source cluster, and then serve the copy until a signal arrives or until a new copy requires a
    restart.
    """
    from pyetcd.cli.shutdown_signals import terminate_after_close
    from pyetcd.migrate.control_socket import CommandHandler, ControlSocket
    from pyetcd.migrate.states import PRIMARY_STATES
    from pyetcd.migrate.status import build_status
    from pyetcd.migrate.ui.progress_bar import bar, copy_progress

    m = migration
    handlers: dict[str, CommandHandler] = {
        "status": lambda _: build_status(m),
        "verify": m.verify,
        "cutover": m.cutover,
        "rollback": m.rollback,
        "stop": m.stop,
    }
    with ExitStack() as closing:
        control = ControlSocket(m.options.data_dir, handlers, m.troubles)
        closing.callback(control.close)
        m.abort_copy = partial(terminate_after_close, control.close)
        show_page: Callable[[], object] = _no_page
        if m.options.ui:
            from pyetcd.migrate.ui.server import WebServer
            from pyetcd.migrate.ui.view_model import build_page_model

            site = WebServer(m.options.ui, build_page_model(m, handlers), m.journal.folder, m.troubles)
            closing.callback(site.close)
            if sys.stdout.isatty():  # Scripts read the URL from the log instead.
                show_page = partial(print, f"\nWeb UI of this migration:\n{site.url}\n", flush=True)
        show_page()
        with bar(lambda: copy_progress(m.progress.as_dict())):
            m.prepare()
        from pyetcd.server.process.unused_libraries import leave_out_unused_libraries

        leave_out_unused_libraries()
        from pyetcd.server.process.serve import serve

        return serve(config, log, partial(_build, m, show_page, m.journal.state in PRIMARY_STATES))


def _no_page() -> None:
    """Skip printing the URL of the web UI, because there is no web UI or the output is not a terminal.

    The log also contains the URL.
    """


def _build(migration: Migration, show_page: Callable[[], object], takes_writes: bool, process: Process) -> ServerLike:
    from pyetcd.cli.shutdown_signals import on_shutdown
    from pyetcd.server.mirror.server import MirrorServer

    def serving(control: MirrorControl) -> None:
        on_shutdown(migration.request_shutdown)
        migration.begin(control)
        process.reactor.callLater(SETTLED_SECONDS, show_page)  # Repeat the URL after the startup log lines.

    return MirrorServer(
        process.plain_server(), takes_writes=takes_writes, serving=serving, stopping=migration.end, end=process.stop
    )


RUN: dict[str, Callable[[argparse.Namespace, list[str]], int]] = {
    "plan": _plan,
    "start": _start,
    "status": _status,
    "verify": _verify,
    "cutover": _cutover,
    "rollback": _rollback,
    "stop": _stop,
    "export": export,
}
