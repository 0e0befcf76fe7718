"""Logs a warning for each setting that the user has specified but that has no effect."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from pyetcd.operations.config.config import Config
from pyetcd.operations.config.experimental_flags import replacement
from pyetcd.operations.config.feature_gates import DEFAULTS, WITHOUT_EFFECT
from pyetcd.operations.config.file_keys import KEY_OF_SETTING
from pyetcd.operations.config.flags import FLAGS, Support
from pyetcd.operations.config.raw_flag_values import Settings
from pyetcd.operations.config.tls_flags import CLIENT_FLAGS, PEER_FLAGS
from pyetcd.operations.logs.logger import Logger

NO_EFFECT = "ignoring a setting that has no effect"
UNKNOWN_KEY = "ignoring an unknown key in the configuration file"
_FOR_COMPATIBILITY = "pyetcd accepts this setting only for compatibility with etcd"


def warn_ignored(command_line: Settings, settings: Settings, config: Config, log: Logger) -> None:
    """Log the ignored settings by name, because their values may be secrets.

    ``settings`` has the effective settings. It differs from ``command_line`` if there is a configuration file.
    """
    for key in settings.unknown_keys:
        log.warn(UNKNOWN_KEY, key=key, hint=_hint(key.lower()))
    for name in sorted(command_line.explicit - {"config-file"}):
        if command_line.values[name] != settings.values[name]:
            log.warn(NO_EFFECT, setting=name, reason="the configuration file overrides all flags; set it in the file")
    for name, reason in (*_without_effect(settings, config), *_unused_tls_settings(settings, config)):
        log.warn(NO_EFFECT, setting=name, reason=reason)


def warn_ignored_variables(environ: Mapping[str, str], log: Logger) -> None:
    """Log the names of the ETCD_* variables that are ignored because there is a configuration file."""
    reason = "the configuration file overrides all environment variables; set it in the file"
    for name, flag in FLAGS.items():
        if environ.get(flag.env_var) and name not in ("config-file", "version"):
            log.warn(NO_EFFECT, setting=flag.env_var, reason=reason)


def _hint(key: str) -> str:
    name = replacement(key) or key.rpartition(".")[2]
    if name in DEFAULTS:
        return f"set {name} in feature-gates instead"
    if name in KEY_OF_SETTING:
        section, _, leaf = KEY_OF_SETTING[name].rpartition(".")
        return f"set {leaf} in the section {section} instead" if section else f"set {leaf} at the top level instead"
    return "correct or remove the key"


def _without_effect(settings: Settings, config: Config) -> Iterator[tuple[str, str]]:
    for name, flag in FLAGS.items():
        if name in settings.explicit and flag.support is not Support.SERVED:
            yield name, _FOR_COMPATIBILITY
    for name in WITHOUT_EFFECT:
        if name in config.feature_gates:
            yield name, _FOR_COMPATIBILITY
    if config.gate("SetMemberLocalAddr") and not config.local_address:
        yield "SetMemberLocalAddr", "--initial-advertise-peer-urls needs a non-loopback IP address"


def _unused_tls_settings(settings: Settings, config: Config) -> Iterator[tuple[str, str]]:
    client_names = CLIENT_FLAGS | {"client-cert-allowed-cn"}
    for prefix, info, names in (("", config.client_tls, client_names), ("peer-", config.peer_tls, PEER_FLAGS)):
        for name in sorted(filter(settings.values.get, names)):
            if info.self_signed:
                yield name, f"--{prefix}auto-tls replaces it; set --{prefix}cert-file and --{prefix}key-file instead"
            elif not info.demands_certificate and ("-crl-" in name or "-allowed-" in name):
                yield name, f"incoming connections are checked only if --{prefix}trusted-ca-file is set"
