"""Loads and validates the member's configuration, and locks the data directory, before a migration starts."""

from __future__ import annotations

import os
import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from pyetcd.errors import ConfigError, sentence
from pyetcd.migrate.errors import MigrateError
from pyetcd.migrate.preflight.tls_comparison import TLSFlags
from pyetcd.migrate.state.state_file import StateFile
from pyetcd.operations.config.command_line import HelpRequested, UsageError, parse_command_line
from pyetcd.operations.config.config import Config
from pyetcd.operations.config.config_file import read_config_file
from pyetcd.operations.config.environment import apply_environment
from pyetcd.operations.config.initial_cluster import parse_initial_cluster, verify_bootstrap
from pyetcd.operations.config.load import load_config
from pyetcd.operations.config.raw_flag_values import FatalExit, Settings
from pyetcd.operations.logs.logger import Level, Logger, LogOutput
from pyetcd.server.datadir.classify import MIGRATE_KINDS, DirKind, classify_directory
from pyetcd.storage.data_directory import DirectoryInUse, lock_directory


def member_config(
    verb: str, data_dir: str, flags: Sequence[str], logger: Logger | None = None
) -> tuple[Config, Logger]:
    """Load the member's settings from flags, environment variables or a configuration file.

    ``verb`` is the ``pyetcd migrate`` subcommand that is running, such as "start".

    Return the pair (configuration, logger). By default, the logger writes to the configured log outputs. To leave those
    outputs unopened, pass your own ``logger``.

    Raises FatalExit if a setting is invalid, and MigrateError if a migration does not support a setting.
    """
    argv, path = [*flags, f"--data-dir={data_dir}"], config_file(flags)
    environ = os.environ if path else _without_data_dir(os.environ, data_dir)
    config, log = load_config([sys.argv[0], "migrate", verb, *argv], _parse(argv), environ, logger)
    if path:
        _check_same_directory(data_dir, config.data_dir or f"{config.name}.etcd", f"the configuration file {path}")
    _check_supported(config)
    return config._replace(data_dir=data_dir), log


def quiet_member_config(data_dir: str, flags: Sequence[str]) -> Config:
    """Load the configuration as ``member_config`` does, but print log lines only if the configuration is invalid."""
    kept = _BufferedSink()
    try:
        return member_config("plan", data_dir, flags, Logger(LogOutput((), sinks=[kept]), Level.WARN))[0]
    except FatalExit:
        sys.stderr.write(kept.text)
        raise


def without_ports(config: Config) -> Config:
    """Return a copy of ``config`` without listen URLs, for a member that does not accept network connections."""
    return config._replace(
        listen_client_urls=(), listen_client_http_urls=(), listen_peer_urls=(), listen_metrics_urls=()
    )


def listen_urls(config: Config) -> tuple[str, ...]:
    """Return all URLs on which the member listens."""
    clients = (*config.listen_client_urls, *config.listen_client_http_urls)
    return tuple(map(str, (*clients, *config.listen_peer_urls, *config.listen_metrics_urls)))


def tls_flags(config: Config) -> TLSFlags:
    """Return the member's TLS settings by flag name, wherever the settings came from."""
    client, peer = config.client_tls, config.peer_tls
    lists = {
        "listen-client-urls": config.listen_client_urls,
        "listen-client-http-urls": config.listen_client_http_urls,
        "advertise-client-urls": config.advertise_client_urls,
        "listen-peer-urls": config.listen_peer_urls,
        "initial-advertise-peer-urls": config.initial_advertise_peer_urls,
    }
    flags = {name: ",".join(map(str, urls)) for name, urls in lists.items()}
    for side, prefix, info in (("client", "", client), ("peer", "peer-", peer)):
        flags |= {
            f"{prefix}cert-file": info.cert_file,
            f"{prefix}key-file": info.key_file,
            f"{prefix}trusted-ca-file": info.trusted_ca_file,
            f"{prefix}client-cert-auth": "true" * info.client_cert_auth,
            f"{side}-crl-file": info.crl_file,
            f"{side}-cert-allowed-cn": ",".join(info.allowed_cns),
            f"{side}-cert-allowed-hostname": ",".join(info.allowed_hostnames),
        }
    return flags | {
        "peer-skip-client-san-verification": "true" * peer.skip_client_san_verification,
        "tls-min-version": client.min_version,
        "cipher-suites": ",".join(client.cipher_suites),
    }


def config_file(flags: Sequence[str]) -> str:
    """Return the path of the member's configuration file, or "" if there is none."""
    return _parse(flags).text("config-file") or os.environ.get("ETCD_CONFIG_FILE", "")


def effective_settings(flags: Sequence[str]) -> Settings:
    """Return the server settings from the user's flags, environment variables or configuration file.

    This function ignores errors in the environment variables and in the configuration file. The command reports those
    errors later, when it calls ``member_config``.
    """
    settings = _parse(flags)
    with suppress(ConfigError, FatalExit):
        if path := config_file(flags):
            return read_config_file(path)
        apply_environment(settings, os.environ, Logger(LogOutput(())))
    return settings


def _parse(flags: Sequence[str]) -> Settings:
    try:
        return parse_command_line(flags)
    except (HelpRequested, UsageError) as error:
        raise MigrateError(str(error) or "run 'pyetcd --help' for the server flags") from None


class _BufferedSink:
    """A log sink that buffers its lines, so that the caller can print them after an error."""

    def __init__(self) -> None:
        self.text = ""

    def write(self, data: bytes) -> None:
        self.text += data.decode()


def _without_data_dir(environ: Mapping[str, str], data_dir: str) -> Mapping[str, str]:
    """Return a copy of the environment without ETCD_DATA_DIR.

    The migration passes ``--data-dir`` to the server, and the server rejects a setting that is both a flag and an
    environment variable. Raises MigrateError if the variable names a different directory than ``data_dir``.
    """
    if named := environ.get("ETCD_DATA_DIR"):
        _check_same_directory(data_dir, named, "ETCD_DATA_DIR")
    return {name: value for name, value in environ.items() if name != "ETCD_DATA_DIR"}


def _check_same_directory(data_dir: str, other: str, origin: str) -> None:
    """Raise MigrateError unless ``data_dir`` and ``other`` are the same directory.

    ``origin`` tells the user where the path ``other`` came from, such as "the configuration file etcd.yaml".
    """
    if os.path.realpath(data_dir) != os.path.realpath(other):
        raise MigrateError(f"--data-dir is {data_dir}, but {origin} specifies {other}; use the same directory in both")


def _check_supported(config: Config) -> None:
    """Raise MigrateError for unsupported settings, so that the command fails before it copies the source cluster."""
    if config.wal_dir:
        raise MigrateError(
            f"a migration does not support --wal-dir ({config.wal_dir}); remove it to keep the WAL in --data-dir"
        )
    try:
        cluster = parse_initial_cluster(config.initial_cluster)
        verify_bootstrap(cluster, config.name, config.initial_advertise_peer_urls)
    except ConfigError as error:
        raise MigrateError(str(error)) from None
    if len(cluster) > 1:
        raise MigrateError(
            f"--initial-cluster lists {len(cluster)} members, but a mirror must be a single node; add the other "
            "members after the migration"
        )


def lock_data_dir(data_dir: str, allowed: frozenset[DirKind]) -> int:
    """Lock the data directory, and return a file descriptor. Closing the descriptor releases the lock.

    ``allowed`` lists the kinds of directory that the command accepts, such as an empty directory or a mirror's data
    directory. Raises MigrateError if the directory is of another kind, is inaccessible, or is locked by another
    process.
    """
    try:
        lock_fd = lock_directory(data_dir)
    except DirectoryInUse as error:
        raise MigrateError(str(error)) from None
    except OSError as error:
        raise MigrateError(f"cannot access data directory: {sentence(error)}") from None
    if problem := classify_directory(data_dir).kind_error(allowed):
        os.close(lock_fd)
        raise MigrateError(problem)
    return lock_fd


def data_dir_problem(data_dir: str) -> str:
    """Return why ``migrate start`` would reject the directory, or "" if it is usable. The directory is not created."""
    if os.path.exists(data_dir):
        try:
            os.close(lock_data_dir(data_dir, MIGRATE_KINDS))
            StateFile(Path(data_dir)).require_unfinished()
        except MigrateError as error:
            return str(error)
    return ""
