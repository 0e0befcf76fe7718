"""Validates the command line of a new member before a rolling replacement changes the cluster."""

from __future__ import annotations

import os
import time
from collections.abc import Iterator, Sequence
from contextlib import suppress
from copy import deepcopy

from pyetcd.cli.migrate.certificate_findings import certificate_findings
from pyetcd.errors import ConfigError
from pyetcd.migrate.errors import MigrateError
from pyetcd.migrate.methods.replace.identify_program import MayBeIncomplete, is_wrapper, run_with_version_flag
from pyetcd.migrate.methods.replace.new_member_command_line import ServerProgram
from pyetcd.migrate.methods.replace.server_flags import PYETCD_ONLY, group_flags
from pyetcd.migrate.preflight.results import Finding
from pyetcd.operations.config.command_line import HelpRequested, UsageError, parse_command_line
from pyetcd.operations.config.config import Config
from pyetcd.operations.config.initial_cluster import parse_initial_cluster, verify_bootstrap
from pyetcd.operations.config.load import load_config
from pyetcd.operations.config.logging_flags import build_logger
from pyetcd.operations.config.raw_flag_values import FatalExit, Settings
from pyetcd.operations.logs.logger import Logger, LogOutput
from pyetcd.server.authentication import split, token_provider
from pyetcd.state.auth.jwt_keys import BadTokenOptions
from pyetcd.transport.tls.certificate_files import TLSError
from pyetcd.transport.tls.cipher_suites import unknown_suite
from pyetcd.transport.tls.contexts import ServerContexts

OLDER_FLAGS = ("experimental-", "enable-v2", "v2-deprecation", "proxy", "discovery")
"""The prefixes of the flags that etcd 3.5 or 3.6 may accept although pyetcd's parser does not."""


def validate_command_line(
    program: ServerProgram,
    argv: Sequence[str],
    starts_here: bool,
    *,
    joins: bool = False,
    login: tuple[str, str] = ("", ""),
) -> list[Finding]:
    """Raise MigrateError if a member cannot start with ``argv``, and return the problems of its certificates.

    The program, its files and its environment are checked only if this process starts the member directly.
    ``joins`` means that the member has no data yet. ``login`` has the certificate and the key of a client.
    """
    try:
        settings = parse_command_line(list(_known_flags(program, argv)))
        if settings.values.get("version"):
            raise MigrateError("--version would make the member exit")
        if settings.text("config-file") and not starts_here:
            return []
        if not (starts_here and program.is_pyetcd):  # Only this installation needs its optional packages.
            settings.values["enable-distributed-tracing"] = False
        log = Logger(LogOutput(()))
        config, _ = load_config(argv, settings, os.environ if starts_here else {}, log)
        is_direct = starts_here and not is_wrapper(program.argv)
        _check_bootstrap(config, joins)
        if joins and is_direct and config.initial_cluster:  # Names can resolve differently on another machine.
            cluster = parse_initial_cluster(config.initial_cluster)
            verify_bootstrap(cluster, config.name, config.initial_advertise_peer_urls)
        _check_logging(settings, is_direct and not joins)  # The first start creates --data-dir, which may hold logs.
        _check_tokens(config, is_direct)
        if suite := unknown_suite(config.client_tls.cipher_suites):
            raise MigrateError(f"--cipher-suites contains the unknown suite {suite!r}")
        _check_certificates(config, log, starts_here, is_complete=is_direct)
    except FatalExit as error:
        raise MigrateError(error.reason or error.text.removeprefix("panic: ").strip()) from None
    except (HelpRequested, UsageError, ConfigError, TLSError) as error:
        raise MigrateError(str(error)) from None
    if starts_here:
        run_with_version_flag(argv)
    if not (starts_here and joins and program.is_pyetcd):
        return []
    return certificate_findings(config, login, has_peers=True)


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


def _check_bootstrap(config: Config, joins: bool) -> None:
    if config.force_new_cluster:
        raise MigrateError("--force-new-cluster would split the member from the cluster at its next restart")
    if joins and config.initial_cluster_state != "existing":
        raise MigrateError("--initial-cluster-state must be 'existing' for a member that joins a cluster")
    if joins and config.initial_cluster and f"{config.name}=" not in config.initial_cluster:
        raise MigrateError(f"--initial-cluster={config.initial_cluster} does not list the member {config.name}")


def _check_logging(settings: Settings, read_files: bool) -> None:
    without_files = deepcopy(settings)  # A plan must not create log files.
    without_files.values.update({"log-outputs": (os.devnull,), "enable-log-rotation": False})
    build_logger(without_files).close()
    if read_files and not settings.enabled("enable-log-rotation"):  # Rotation creates missing directories.
        for path in filter(os.path.isabs, settings.strings("log-outputs")):
            if not (path.startswith("/dev/") or os.access(_file_or_parent(path), os.W_OK)):
                raise MigrateError(f"--log-outputs contains {path}, which is not writable")


def _file_or_parent(path: str) -> str:
    return path if os.path.exists(path) else os.path.dirname(path)


def _check_tokens(config: Config, read_files: bool) -> None:
    try:
        if read_files or split(config.auth_token)[0] != "jwt":
            token_provider(config.auth_token, config.auth_token_ttl, time.monotonic)
    except BadTokenOptions as error:
        raise MigrateError(f"invalid --auth-token: {error}") from None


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
