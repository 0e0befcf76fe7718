"""Validates the command line of a new member before a rolling replacement changes the cluster."""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence
from contextlib import suppress

from pyetcd.migrate.errors import MigrateError
from pyetcd.migrate.replace.identify_program import MayBeIncomplete, is_wrapper, run_with_version_flag
from pyetcd.migrate.replace.new_member_command_line import ServerProgram
from pyetcd.migrate.replace.server_flags import PYETCD_ONLY, group_flags
from pyetcd.operations.config.command_line import HelpRequested, UsageError, parse_command_line
from pyetcd.operations.config.config import Config
from pyetcd.operations.config.load import load_config
from pyetcd.operations.config.raw_flag_values import FatalExit
from pyetcd.operations.logs.logger import Logger, LogOutput
from pyetcd.transport.tls.certificate_files import TLSError
from pyetcd.transport.tls.contexts import ServerContexts

OLDER_FLAGS = ("experimental-", "enable-v2", "v2-deprecation", "proxy", "discovery")
"""The prefixes of the flags that etcd 3.5 or 3.6 may accept although pyetcd's parser does not."""


def validate_command_line(program: ServerProgram, argv: Sequence[str], starts_here: bool) -> None:
    """Raise MigrateError if a member cannot start with ``argv``.

    The program, its files and its environment are checked only if this process starts the member directly.
    """
    try:
        settings = parse_command_line(list(_known_flags(program, argv)))
        if settings.text("config-file") and not starts_here:
            return
        if not (starts_here and program.is_pyetcd):  # Only this installation needs its optional packages.
            settings.values["enable-distributed-tracing"] = False
        log = Logger(LogOutput(()))
        config, _ = load_config(argv, settings, os.environ if starts_here else {}, log)
        _check_certificates(config, log, starts_here, is_complete=starts_here and not is_wrapper(program.argv))
    except FatalExit as error:
        raise MigrateError(error.reason or error.text) from None
    except (HelpRequested, UsageError, TLSError) as error:
        raise MigrateError(str(error)) from None
    if starts_here:
        run_with_version_flag(argv)


def _known_flags(program: ServerProgram, argv: Sequence[str]) -> Iterator[str]:
    for _, words in group_flags(program.argv):
        with suppress(HelpRequested, UsageError):  # The flag may belong to a wrapper, such as sudo.
            if not parse_command_line(words).positional:
                yield from words
    for name, words in group_flags(argv[len(program.argv) :]):
        if not program.is_pyetcd and name.startswith(PYETCD_ONLY):
            raise MigrateError(f"upstream etcd has no flag --{name}")
        if program.is_pyetcd or not name.startswith(OLDER_FLAGS):
            yield from words


def _check_certificates(config: Config, log: Logger, read_files: bool, *, is_complete: bool) -> None:
    clients = (*config.listen_client_urls, *config.listen_client_http_urls, *config.inherited_client_urls)
    for prefix, urls, info in (
        ("", (*clients, *config.listen_metrics_urls), config.client_tls),
        ("peer-", config.listen_peer_urls, config.peer_tls),
    ):
        secure = [url for url in urls if url.is_secure]
        if not secure or info.self_signed:
            continue
        if not (info.cert_file and info.key_file):
            kind = MigrateError if is_complete else MayBeIncomplete
            raise kind(f"{secure[0]} requires --{prefix}cert-file and --{prefix}key-file")
        if read_files:
            ServerContexts(info, log)
