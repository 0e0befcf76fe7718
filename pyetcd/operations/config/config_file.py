"""Reads ``--config-file``, which is YAML or JSON with flag names as keys (docs/protocol/flags.md#configuration-file).

The rules are the same as in etcd:

- Keys are case-insensitive, and unknown keys are ignored.
- The value ``null`` keeps the default.
- Durations are integers in nanoseconds.
- The TLS settings are in the sections ``client-transport-security`` and ``peer-transport-security``.
- Keys are read in sorted order. The first value of the wrong type fails with the message of Go's JSON decoder.
"""

from __future__ import annotations

from typing import Any

from pyetcd.errors import ConfigError, reason
from pyetcd.go_compat.flag_values import ValueSyntaxError
from pyetcd.operations.config.flags import DURATION, FLAGS, Flag, Value, ValueKind
from pyetcd.operations.config.raw_flag_values import FatalExit, Settings
from pyetcd.operations.config.urls import parse_urls

_BOUNDS = {
    "int": (-(1 << 63), (1 << 63) - 1),
    "int64": (-(1 << 63), (1 << 63) - 1),
    "time.Duration": (-(1 << 63), (1 << 63) - 1),
    "uint": (0, (1 << 64) - 1),
    "uint64": (0, (1 << 64) - 1),
    "uint32": (0, (1 << 32) - 1),
}
_TYPES = {
    "quota-backend-bytes": "int64",
    "snapshot-count": "uint64",
    "snapshot-catchup-entries": "uint64",
    "v2-deprecation": "config.V2DeprecationEnum",
}
_LISTS = frozenset(("log-outputs", "cipher-suites"))
_OUTER = frozenset(
    (
        "listen-peer-urls",
        "listen-client-urls",
        "listen-client-http-urls",
        "initial-advertise-peer-urls",
        "advertise-client-urls",
        "cors",
        "host-whitelist",
        "feature-gates",
    )
)
_TLS_KEYS = frozenset(
    ("self-signed-cert-validity", "cipher-suites", "tls-min-version", "tls-max-version", "cors", "host-whitelist")
)
_SECURITY_KEYS = {
    "cert-file": "string",
    "key-file": "string",
    "client-cert-file": "string",
    "client-key-file": "string",
    "client-cert-auth": "bool",
    "trusted-ca-file": "string",
    "auto-tls": "bool",
    "allowed-cn": "[]string",
    "allowed-hostname": "[]string",
    "skip-client-san-verification": "bool",
}


def read_config_file(path: str) -> Settings:
    """Return the settings in the configuration file at ``path``.

    Raises:
        FatalExit: If a string that needs parsing, such as a list of URLs, is invalid. etcd exits without writing to its
            log in that case.
        ConfigError: If the file is invalid in any other way, including an invalid ``feature-gates`` string.
    """
    settings = Settings()
    content = _load(path)
    if content is None:
        return settings
    if not isinstance(content, dict):
        raise _type_error(content, "", "Go value of type embed.configYAML", into="")
    for key in sorted(content, key=str):
        _read_key(settings, str(key), content[key])
    settings.explicit.update(str(key) for key in content)
    discovers = settings.strings("discovery-endpoints") or settings.text("discovery-srv")
    if discovers and not settings.changed("initial-cluster"):
        settings.values["initial-cluster"] = ""
    if not settings.number("self-signed-cert-validity"):
        settings.values["self-signed-cert-validity"] = 1
    if not settings.text("initial-cluster-state"):
        settings.values["initial-cluster-state"] = "new"
    return settings


def _load(path: str) -> Any:
    try:
        with open(path, "rb") as file:
            data = file.read()
    except OSError as error:
        raise ConfigError(f"open {path}: {reason(error)}") from None
    from pyetcd.go_compat.yaml import YamlSyntaxError, parse_yaml  # needed only with --config-file

    try:
        return parse_yaml(data)
    except YamlSyntaxError as error:
        raise ConfigError(f"error converting YAML to JSON: yaml: {error}") from None


def _has_key(flag: Flag) -> bool:
    """Return whether a flag has a top-level key in the configuration file.

    A flag without a top-level key is either set in a nested section or cannot be set in the file.
    """
    if flag.group in ("Security", ""):
        return flag.name in _TLS_KEYS
    if flag.name.startswith("discovery-"):
        return flag.name in ("discovery-srv", "discovery-srv-name")
    return not flag.name.startswith(("raft-", "socket-"))


def _go_type(flag: Flag) -> str:
    if flag.name in _LISTS:
        return "[]string"
    if flag.kind is DURATION:
        return "time.Duration"
    return _TYPES.get(flag.name, flag.kind.json)


def _read_key(settings: Settings, key: str, value: Any) -> None:
    name = key.lower()
    if name in ("client-transport-security", "peer-transport-security"):
        return _read_security(settings, name, value)
    if name == "discovery-config":
        return _read_discovery(settings, value)
    flag = FLAGS.get(name)
    if flag is None or value is None or not _has_key(flag):
        return None
    owner = "configYAML.configJSON" if name in _OUTER else "configYAML.Config"
    checked = _check_type(value, _go_type(flag), f"{owner}.{name}")
    _store(settings, flag, checked)
    return None


def _store(settings: Settings, flag: Flag, value: Any) -> None:
    """Store a value from the configuration file in the settings.

    Numbers and plain strings are stored unchanged. A string that needs parsing, such as a list of URLs, is parsed in
    the same way as on the command line.
    """
    if flag.kind is DURATION:
        settings.values[flag.name] = value / 1e9
    elif isinstance(value, list):
        settings.values[flag.name] = tuple(value)
    elif not isinstance(value, str) or _is_plain(flag.kind):
        settings.values[flag.name] = value
    elif value:
        settings.values[flag.name] = _parse_string_value(flag, value)


def _is_plain(kind: ValueKind) -> bool:
    return kind.name in ("string", "choice", "choices")


def _parse_string_value(flag: Flag, text: str) -> Value:
    try:
        if flag.kind.name == "urls":
            return parse_urls(text.split(","))
        return flag.kind.parse(text, () if flag.kind.name in ("origins", "set") else {})
    except ValueSyntaxError as error:
        if flag.name == "feature-gates":
            raise ConfigError(str(error)) from None
        name = "advertise-peer-urls" if flag.name == "advertise-client-urls" else flag.name
        raise FatalExit(f"unexpected error setting up {name}: {error}\n") from None


def _read_security(settings: Settings, section: str, value: Any) -> None:
    if value is None:
        return
    if not isinstance(value, dict):
        raise _type_error(value, "embed.securityConfig", f"configYAML.configJSON.{section}")
    prefix = "peer-" if section.startswith("peer-") else ""
    for key in sorted(value, key=str):
        go_type = _SECURITY_KEYS.get(str(key).lower())
        if go_type is None or value[key] is None:
            continue
        found = _check_type(value[key], go_type, f"securityConfig.configJSON.{section}.{str(key).lower()}")
        name = _security_flag(prefix, str(key).lower())
        if not found:
            continue
        settings.values[name] = tuple(found) if isinstance(found, list) else found


def _security_flag(prefix: str, key: str) -> str:
    if key.startswith("allowed-"):
        return f"{prefix or 'client-'}cert-{key}"
    return prefix + key


def _read_discovery(settings: Settings, value: Any) -> None:
    """Read the token and the endpoints from the ``discovery-config`` section. Its other keys are ignored."""
    if isinstance(value, dict):
        for key, found in value.items():
            if str(key).lower() in ("discovery-token", "token") and found:
                settings.values["discovery-token"] = str(found)
            if str(key).lower() == "endpoints" and found:
                settings.values["discovery-endpoints"] = tuple(str(item) for item in found)


def _check_type(value: Any, go_type: str, field_path: str) -> Any:
    """Check that ``value`` fits ``go_type``, the type of etcd's Go field, and return the converted value.

    If the value does not fit, raise ConfigError with the same message as Go's JSON decoder.
    """
    if go_type in ("string", "config.V2DeprecationEnum") and isinstance(value, str):
        return value
    if go_type == "bool" and isinstance(value, bool):
        return value
    if go_type == "[]string" and isinstance(value, list):
        return [_check_type(item, "string", field_path) for item in value if item is not None]
    if go_type in _BOUNDS and isinstance(value, (int, float)) and not isinstance(value, bool):
        lowest, highest = _BOUNDS[go_type]
        if value == int(value) and lowest <= value <= highest:
            return int(value)
        raise _type_error(value, go_type, field_path, number=True)
    raise _type_error(value, go_type, field_path)


def _type_error(
    value: Any, go_type: str, field_path: str, *, into: str | None = None, number: bool = False
) -> ConfigError:
    if isinstance(value, bool):
        found = "bool"
    elif isinstance(value, (int, float)):
        found = f"number {value}" if number else "number"
    else:
        found = "array" if isinstance(value, list) else "object" if isinstance(value, dict) else "string"
    target = field_path if into is not None else f"Go struct field {field_path} of type {go_type}"
    return ConfigError(f"error unmarshaling JSON: while decoding JSON: json: cannot unmarshal {found} into {target}")
