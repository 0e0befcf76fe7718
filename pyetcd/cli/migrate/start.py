"""The ``pyetcd migrate start`` command, which copies the source cluster and serves a live replica of it."""

from __future__ import annotations

import argparse
import gc
import json
import os
import shlex
import shutil
import sys
import threading
import time
from collections.abc import Sequence
from contextlib import ExitStack, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pyetcd.cli.hide_secrets_from_ps import reexecute
from pyetcd.cli.migrate import terminal_output
from pyetcd.cli.migrate.choose_ports_and_data_dir import MemberSettings, choose_settings, reserve_ports
from pyetcd.cli.migrate.closed_terminal import LOG_FILE, redirect_after_hangup
from pyetcd.cli.migrate.config import config_file, listen_urls, lock_data_dir, member_config, tls_flags, without_ports
from pyetcd.cli.migrate.find_migration import takeover_lock
from pyetcd.cli.migrate.mirror_settings import describe_for_config_file, explicit_settings, with_settings
from pyetcd.cli.migrate.proxy_option import proxy_location
from pyetcd.cli.migrate.run_new_member import FinalTask, serve_mirror
from pyetcd.cli.migrate.source_config_option import source_configs
from pyetcd.cli.shutdown_signals import exit_on_next_signal, terminate_after_close
from pyetcd.cli.startup_error import report_fatal_exit
from pyetcd.migrate.errors import MigrateError
from pyetcd.migrate.fencing.unblock_source_after_crash import leftover_fence_message
from pyetcd.migrate.methods.mirror.migration import Migration
from pyetcd.migrate.methods.mirror.one_time_copy import check_can_copy_once, remove_migration_state, verify_and_detach
from pyetcd.migrate.methods.mirror.status import summarize_data
from pyetcd.migrate.preflight.adopted_settings import added_settings, unless_explicit
from pyetcd.migrate.preflight.flag_table import DEFAULT_QUOTA, QUOTA, as_flags, format_flags
from pyetcd.migrate.preflight.machine_checks import check_ports
from pyetcd.migrate.preflight.results import OK
from pyetcd.migrate.runner.control_socket import CommandHandler, ControlSocket
from pyetcd.migrate.runner.status import build_status
from pyetcd.migrate.state.options import MigrationOptions
from pyetcd.migrate.state.overwrite import overwrite_applies, record_overwrite
from pyetcd.migrate.state.state_file import StateFile
from pyetcd.migrate.state.states import PRIMARY_STATES, State, StateRecord
from pyetcd.migrate.ui.progress_bar import copy_progress, show_progress, verify_progress
from pyetcd.migrate.ui.reports import format_verification_result, table
from pyetcd.operations.config.config import Config
from pyetcd.operations.config.raw_flag_values import FatalExit
from pyetcd.operations.logs.logger import Logger, LogOutput
from pyetcd.remote_cluster.connection_flags import access_from_args, split_endpoints, with_credentials
from pyetcd.remote_cluster.recent_errors import EXPECTED_ERRORS
from pyetcd.server.datadir.classify import MIGRATE_KINDS
from pyetcd.server.datadir.import_snapshot import MirrorBuilder
from pyetcd.server.datadir.unstarted_copy import mark_unstarted_copy
from pyetcd.server.process.restart import Restarter
from pyetcd.server.process.signals import exit_process
from pyetcd.storage.data_directory import keep_lock_across_exec

if TYPE_CHECKING:
    from pyetcd.server.mirror.migration_interface import MirrorControl

FAILED = 1
QUOTA_VARIABLE = "ETCD_QUOTA_BACKEND_BYTES"
FIRST_CONTACT_SECONDS = 10.0  # How long a person waits for a source that has never responded.


def start(args: argparse.Namespace, server_flags: Sequence[str]) -> int:
    """Start the new pyetcd member, and run the migration.

    If the member starts successfully, this function never returns. It exits the process when the member stops.
    """
    human_readable = not args.json and (args.once or sys.stderr.isatty())
    with terminal_output.exit_on_interrupt(terminal_output.RESUME if human_readable else ""):
        gc.disable()  # As in serve.py, garbage collection is disabled until the database is loaded.
        choices = choose_settings(args, server_flags)
        log_file = (
            terminal_output.LogFile()
            if human_readable and choices.settings.explicit.isdisjoint(terminal_output.LOG_FLAGS)
            else None
        )
        own_log = None if log_file is None else Logger(LogOutput((), sinks=[log_file]))
        try:
            config, log = member_config("start", choices.data_dir, choices.flags, own_log)
        except FatalExit as ending:
            if log_file is not None and ending.reason and not sys.stderr.isatty():
                raise MigrateError(ending.reason) from None
            return report_fatal_exit(ending)
        return StartCommand(args, choices, config, log, log_file, human_readable=human_readable).run()


class StartCommand:
    """One run of ``pyetcd migrate start``. The constructor locks the data directory.

    If ``human_readable`` is true, the command prints the automatically chosen settings, a summary and the next steps as
    human-readable text.
    """

    def __init__(
        self,
        args: argparse.Namespace,
        choices: MemberSettings,
        config: Config,
        log: Logger,
        log_file: terminal_output.LogFile | None,
        *,
        human_readable: bool,
    ) -> None:
        self._args = args
        self._choices = choices
        self._config = without_ports(config) if args.once else config
        self._log = log
        self._log_file = log_file
        self._human_readable = human_readable
        self._options = _options(args, choices, config)
        self._began = time.monotonic()
        self._is_new_directory = not os.path.lexists(choices.data_dir)
        with takeover_lock(Path(choices.data_dir)):
            self._lock_fd = lock_data_dir(choices.data_dir, MIGRATE_KINDS)
        self._state_file = StateFile(Path(choices.data_dir))
        self._options = replace(self._options, overwrite=overwrite_applies(self._state_file, args.overwrite, log))
        self._migration = Migration(self._options, self._state_file, MirrorBuilder(config), log)
        self._copy_once = FinalTask(self._verify)
        self._ui_url = ""

    def run(self) -> int:
        migration = self._migration
        restarter = Restarter(self._restart, migration.can_restart)
        try:
            self._config = restarter.resume(self._config, self._log)
        except FatalExit as ending:
            return report_fatal_exit(ending)
        with ExitStack() as closing:
            self._prepare(closing)
            self._apply_adopted_settings()
            if not self._config.quota_backend_bytes:
                self._config = self._config._replace(quota_backend_bytes=self._state_file.get("quota", 0))
            command = self._command(str(self._options.data_dir.absolute()))
            migration.options = replace(migration.options, start_command=command)
            status = serve_mirror(
                self._config,
                self._log,
                self._on_serving,
                accepts_writes=self._state_file.state in PRIMARY_STATES,
                on_signal=migration.request_shutdown,
                on_stopping=migration.prepare_shutdown,
                restarter=restarter,
            )
        exit_on_next_signal()
        if migration.restart_needed and not migration.shutdown_requested and status == 0:
            self._log.info("mirror: restarting to load the new copy of the source's data")
            self._restart()
        if closed := leftover_fence_message(self._state_file):
            self._log.error(
                f"mirror: {closed}. The status command unblocks writes before it prints the status, so run: pyetcd "
                f"migrate status --data-dir {shlex.quote(str(self._choices.data_dir))}"
            )
        if self._options.once and status == 0:
            status = self._report_copy()
        elif self._human_readable and status <= 0:
            terminal_output.print_paragraphs(
                self._start_advice() if self._state_file.state is State.DONE else terminal_output.RESUME
            )
        exit_process(status)

    def _apply_adopted_settings(self) -> None:
        explicit, migration = self._options.settings, self._migration
        self._config = with_settings(self._config, added_settings(explicit, self._state_file))
        if adopted := unless_explicit(self._state_file.get("adopted", {}), explicit):
            self._log.info(f"mirror: adopted these settings of the source: {format_flags(adopted)}")
            if path := config_file(self._choices.flags):
                migration.options = replace(migration.options, start_warning=describe_for_config_file(path, adopted))
                self._log.warn("mirror: settings", problem=migration.options.start_warning)

    def _restart(self) -> None:
        keep_lock_across_exec(self._lock_fd)
        verb, *argv = with_credentials(self._args.words, self._options.access)
        chosen = [] if self._args.data_dir else [f"--data-dir={self._choices.data_dir}"]
        reexecute(["migrate", verb, *chosen, *argv])

    def _start_advice(self) -> str:
        command = terminal_output.indented(self._command())
        return f"The member has stopped. To start it as an ordinary server, run:\n{command}"

    def _command(self, data_dir: str = "") -> str:
        """Return the command that starts the member as an ordinary server, with the settings that it has added."""
        argv = ["pyetcd", f"--data-dir={data_dir or self._choices.data_dir}", *self._choices.restart_flags]
        if config_file(self._choices.flags):
            return terminal_output.format_command(argv)
        added, quota = added_settings(self._options.settings, self._state_file), self._state_file.get("quota", 0)
        argv += as_flags(added)
        if QUOTA in added or not 0 < (self._options.quota_bytes or DEFAULT_QUOTA) < quota:
            return terminal_output.format_command(argv)
        # The last flag wins over an earlier flag, but the server rejects a flag that is also in the environment.
        unset = f"env -u {QUOTA_VARIABLE} " if QUOTA_VARIABLE in os.environ else ""
        return unset + terminal_output.format_command([*argv, f"--quota-backend-bytes={quota}"])

    # -- Before the member starts -----------------------------------------------------------------------------------

    def _prepare(self, closing: ExitStack) -> None:
        """Open the control socket and the web UI, and copy the source cluster's data.

        Raises MigrateError if ``--once`` is used after a cutover has begun, or if the web UI cannot listen on its
        address. Any exception from the copy (``Migration.prepare``) also propagates.
        """
        migration = self._migration
        if self._options.once:
            check_can_copy_once(self._state_file)
        if self._state_file.state is State.DONE:
            migration.prepare()  # This call fails, before anything is changed or announced.
        self._save_choices()
        record_overwrite(self._state_file, self._args.overwrite)
        try:
            self._open_controls(closing)
            self._show_choices()
            for finding in check_ports(self._options.listen_urls):
                if finding.level != OK:
                    self._log.warn(f"mirror: {finding.subject}", problem=finding.text)
            ports = () if self._options.once else self._choices.ports.values()
            with reserve_ports(ports), show_progress(lambda: copy_progress(migration.progress.as_dict())):
                migration.prepare()
        except MigrateError:
            if self._is_new_directory and not self._args.data_dir and self._state_file.get("cluster") is None:
                closing.close()  # The source was never reached, so there is nothing to resume.
                shutil.rmtree(self._state_file.state_dir, ignore_errors=True)
                with suppress(OSError):
                    self._state_file.data_dir.rmdir()
            raise

    def _save_choices(self) -> None:
        """Save the chosen ports, ``--once`` and ``--proxy`` in the state file, so that a resumed run reuses them.

        This method also opens the log file, which is next to the state file.
        """
        ports = {**self._state_file.get("ports", {}), **self._choices.ports}
        values = StateRecord(ports=ports or None, once=self._options.once or None, proxy=self._options.proxy)
        is_changed = any(self._state_file.as_dict().get(name) != value for name, value in values.items())
        if is_changed or (self._log_file is not None and not self._state_file.path.exists()):
            self._state_file.save(**values)
        if self._log_file is not None:
            self._log_file.open(self._state_file.state_dir / LOG_FILE)

    def _open_controls(self, closing: ExitStack) -> None:
        migration = self._migration
        handlers: dict[str, CommandHandler] = {"status": lambda _: build_status(migration), "stop": migration.stop}
        if not self._options.once:
            handlers |= {"verify": migration.verify, "cutover": migration.cutover, "rollback": migration.rollback}
            handlers["check-proxies"] = migration.coordinator.router.check_proxies
        control = ControlSocket(self._options.data_dir, handlers, migration.errors)
        closing.callback(control.close)
        migration.abort_copy = partial(terminate_after_close, control.close)
        redirect_after_hangup(self._state_file.state_dir)
        if self._options.ui:
            from pyetcd.migrate.ui.server import WebServer
            from pyetcd.migrate.ui.view_model import build_page_model

            model = build_page_model(migration, handlers)
            site = WebServer(self._options.ui, model, self._state_file.state_dir, migration.errors)
            closing.callback(site.close)
            self._ui_url = site.url

    def _show_choices(self) -> None:
        data_dir, client_urls = self._choices.data_dir, ", ".join(self._options.client_urls)
        if not self._human_readable:
            self._log.info("mirror: starting the migration", data_dir=data_dir, client_urls=self._options.client_urls)
        else:
            rows = [("Data directory", data_dir)]
            if not self._options.once:
                rows += [("Client URL", client_urls), ("Peer URL", ", ".join(map(str, self._config.listen_peer_urls)))]
                rows.append(
                    (
                        "Log",
                        "" if self._log_file is None else str(self._state_file.state_dir / LOG_FILE),
                    )
                )
            action = "Resuming the migration from" if self._state_file.get("cluster") else "Copying"
            terminal_output.print_paragraphs(f"{action} {', '.join(self._options.endpoints)}\n{table(rows)}")
        self._show_ui_url()

    def _show_ui_url(self) -> None:
        if self._ui_url and sys.stdout.isatty():  # Scripts read the URL from the log instead.
            terminal_output.print_paragraphs(f"Web UI of this migration:\n{self._ui_url}")

    # -- While the member runs --------------------------------------------------------------------------------------

    def _on_serving(self, member: MirrorControl) -> None:
        self._migration.start_replication(member)
        if self._options.once:
            self._copy_once.start(member)
        elif self._human_readable or self._ui_url:
            threading.Thread(target=self._show_summary, args=(member,), name="summary", daemon=True).start()

    def _summary(self, data: dict[str, Any]) -> dict[str, Any]:
        return {**data, "seconds": round(time.monotonic() - self._began, 3)}

    def _show_summary(self, member: MirrorControl) -> None:
        with suppress(*EXPECTED_ERRORS):  # The member is already stopping, or the log explains why it is not ready.
            self._migration.wait_until_serving()
            if self._human_readable:
                summary, client_urls = self._summary(summarize_data(member)), ", ".join(self._options.client_urls)
                forwards = self._options.forward_writes and not summary["auth_enabled"]
                state, data_dir = self._state_file.state, self._options.data_dir
                terminal_output.print_paragraphs(
                    terminal_output.describe_mirror(summary, state, data_dir, client_urls, forwards=forwards)
                )
            if self._log_file is None:  # The startup log lines have pushed the URL off the screen.
                self._show_ui_url()

    def _verify(self, _: MirrorControl) -> dict[str, Any]:
        with show_progress(lambda: verify_progress(build_status(self._migration))):
            return verify_and_detach(self._migration)

    def _report_copy(self) -> int:
        """Print the result of a one-time copy (``--once``), and return the exit status.

        The output says whether the copy is complete and matches the source cluster.
        """
        try:
            summary = self._summary(self._copy_once.result())
        except MigrateError as error:
            print(f"Error: the copy in {self._choices.data_dir} is not complete: {error}", file=sys.stderr)
            return FAILED
        passed = summary["verify"]["passed"]
        if passed:
            mark_unstarted_copy(self._state_file.data_dir / "member")
            remove_migration_state(self._state_file)
        if self._args.json:
            warnings = [*self._state_file.get("warnings", []), *filter(None, [self._migration.options.start_warning])]
            summary |= {"warnings": warnings, "start_command": self._command()}
            print(json.dumps({"passed": passed, "data_dir": self._choices.data_dir, **summary}))
        elif passed:
            print(terminal_output.describe_copy(summary, self._command()))
        else:
            print(format_verification_result(summary["verify"], terminal=True))
            print(
                f"Error: the copy is not usable, because it differs from the source; delete {self._choices.data_dir} "
                "and copy again",
                file=sys.stderr,
            )
        return 0 if passed else FAILED


def _options(args: argparse.Namespace, choices: MemberSettings, config: Config) -> MigrationOptions:
    data_dir = Path(choices.data_dir)
    return MigrationOptions(
        endpoints=tuple(split_endpoints(args.source)),
        name=config.name,
        client_urls=tuple(map(str, config.advertise_client_urls)),
        data_dir=data_dir,
        access=access_from_args(args),
        source_configs=source_configs(args),
        max_rate=args.max_rate,
        first_contact_seconds=FIRST_CONTACT_SECONDS if args.once or sys.stderr.isatty() else None,
        once=args.once,
        accept_v2_loss=args.accept_v2_loss,
        accept_weaker_tls=args.accept_weaker_tls,
        copy=args.copy,
        forward_writes=args.forward_writes,
        proxy=proxy_location(args, data_dir),
        ui=args.ui,
        listen_urls=() if args.once else listen_urls(config),
        tls=tls_flags(config),
        settings=explicit_settings(choices.settings),
        quota_bytes=config.quota_backend_bytes,
        value_cache_bytes=config.value_cache_bytes,
        new_version=config.release.version,
    )
