"""Builds a validated configuration from the arguments and the environment, with etcd's steps and log messages.

The steps run in etcd's order, so that the log messages also appear in etcd's order. Messages about environment
variables use the default logger, because the configured logger does not exist yet. Configuration warnings come before
the message that lists the arguments.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from importlib.util import find_spec

from pyetcd.base.installation import install_command
from pyetcd.command_line.redact_args import without_secrets
from pyetcd.errors import ConfigError
from pyetcd.go_compat.flag_values import format_duration
from pyetcd.go_compat.quote import quote
from pyetcd.operations.config.config import Config, build_config
from pyetcd.operations.config.config_file import read_config_file
from pyetcd.operations.config.default_host import default_host, with_default_host
from pyetcd.operations.config.environment import apply_environment
from pyetcd.operations.config.ignored_settings import warn_ignored, warn_ignored_variables
from pyetcd.operations.config.logging_flags import build_logger
from pyetcd.operations.config.raw_flag_values import FatalExit, Settings, UnsetAdvertiseClientUrls
from pyetcd.operations.config.urls import Url
from pyetcd.operations.config.validate import check_settings
from pyetcd.operations.logs.logger import Logger

_DEPRECATED = {
    "max-snapshots": "--max-snapshots is deprecated in 3.6 and will be decommissioned in 3.8.",
    "v2-deprecation": "--v2-deprecation is deprecated and scheduled for removal in v3.8. "
    "The default value is enforced, ignoring user input.",
}
_SHORTEST_RAFT_TIMEOUT = 5.0


def load_config(
    argv: Sequence[str], settings: Settings, environ: Mapping[str, str], log_override: Logger | None = None
) -> tuple[Config, Logger]:
    """Combine the flags with the environment or the configuration file, and return ``(config, logger)``.

    If the configuration is invalid, this function logs the reason and raises FatalExit.

    Args:
        argv: The full command line, which is used only for a log message.
        settings: The flags that were parsed from the command line.
        log_override: A logger that replaces the configured logger. If it is given, the configured log outputs are not
            opened.
    """
    log, config_error = log_override or Logger(), None
    command_line = settings
    try:
        if settings.positional:
            raise ConfigError(f"{quote(settings.positional[0])} is not a valid flag")
        path = settings.text("config-file") or environ.get("ETCD_CONFIG_FILE", "")
        if path:
            settings, log = _from_file(path, settings.accepts_experimental, log_override)
        else:
            settings = _from_command_line(settings, environ, log)
            log = log_override or build_logger(settings)
            _check(settings, log)
        if settings.enabled("enable-distributed-tracing"):
            _check_tracing_packages()
    except ConfigError as error:
        config_error = error
    log.info("Running: ", args=without_secrets(argv))
    if config_error is not None:
        log.warn("failed to verify flags", error=config_error)
        if isinstance(config_error, UnsetAdvertiseClientUrls):
            log.warn("advertise client URLs are not set", error=config_error)
        if log_override is None:
            log.close()
        raise FatalExit("", reason=str(config_error))
    config = _build(settings, log)
    warn_ignored(command_line, settings, config, log)
    if path:
        warn_ignored_variables(environ, log)
    return config, log


def _from_file(path: str, accepts_experimental: bool, log_override: Logger | None) -> tuple[Settings, Logger]:
    """Read and validate the configuration file at ``path``, and return ``(settings, logger)``.

    If ``log_override`` is given, that logger is used and returned. Otherwise, a new logger is built from the file's log
    settings.
    """
    settings = read_config_file(path, accepts_experimental=accepts_experimental)
    log = log_override or build_logger(settings)
    # The check can log warnings even if it then fails. The messages after the check appear only for a valid file.
    check_settings(settings, log)
    log.info(
        "loaded server configuration, other configuration command line flags and environment variables "
        "will be ignored if provided",
        path=path,
    )
    _warn_deprecated(settings, log)
    return settings, log


def _check(settings: Settings, log: Logger) -> None:
    try:
        check_settings(settings, log)
    finally:
        _warn_deprecated(settings, log)


def _warn_deprecated(settings: Settings, log: Logger) -> None:
    for name, text in _DEPRECATED.items():
        if name in settings.explicit:
            log.warn(text)


def _from_command_line(settings: Settings, environ: Mapping[str, str], log: Logger) -> Settings:
    apply_environment(settings, environ, log)
    for name in ("raft-read-timeout", "raft-write-timeout"):
        if settings.seconds(name) < _SHORTEST_RAFT_TIMEOUT:
            settings.values[name] = _SHORTEST_RAFT_TIMEOUT
            log.info(f"{name} increased to minimum value: {format_duration(_SHORTEST_RAFT_TIMEOUT)}")
    if "listen-client-urls" in settings.explicit and "advertise-client-urls" not in settings.explicit:
        no_urls: tuple[Url, ...] = ()
        settings.values["advertise-client-urls"] = no_urls
    discovers = settings.text("discovery-srv") or settings.text("discovery-srv-name")
    if (discovers or settings.strings("discovery-endpoints")) and "initial-cluster" not in settings.explicit:
        settings.values["initial-cluster"] = ""
    if settings.text("discovery-fallback") == "proxy":
        raise ConfigError('v2 proxy is deprecated, and --discovery-fallback can\'t be configured as "proxy"')
    return settings


def _build(settings: Settings, log: Logger) -> Config:
    try:
        config = build_config(settings)
    except ConfigError as error:
        log.fatal("discovery failed", error=error)
        raise FatalExit("", reason=str(error)) from None
    host = ""
    try:
        host = default_host()
    except OSError as error:
        log.info("failed to detect default host", error=error)
    config, used = with_default_host(config, host)
    if used:
        log.info("detected default host for advertise", host=host)
    return config


def _check_tracing_packages() -> None:
    """Raise ConfigError if the optional tracing libraries are not installed."""
    for name in ("opentelemetry.sdk.trace", "opentelemetry.exporter.otlp.proto.grpc.trace_exporter"):
        try:
            found = find_spec(name) is not None
        except ModuleNotFoundError:
            found = False
        if not found:
            raise ConfigError(
                "--enable-distributed-tracing requires the optional `tracing` dependencies. "
                f"Run `{install_command()} opentelemetry-sdk opentelemetry-exporter-otlp-proto-grpc`"
            )
