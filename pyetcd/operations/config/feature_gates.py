"""The feature gates of etcd 3.7.1: their names, their defaults and the syntax of ``--feature-gates``.

See docs/protocol/flags.md#feature-gates.
"""

from __future__ import annotations

from pyetcd.go_compat.flag_values import ValueSyntaxError, parse_bool
from pyetcd.go_compat.quote import quote

ALPHA = (
    "CompactHashCheck",
    "InitialCorruptCheck",
    "LeaseCheckpoint",
    "LeaseCheckpointPersist",
    "PriorityRequest",
    "SetMemberLocalAddr",
    "StopGRPCServiceOnDefrag",
)
BETA = ("FastLeaseKeepAlive", "TxnModeWriteWithSharedBuffer")
WITHOUT_EFFECT = ("FastLeaseKeepAlive", "LeaseCheckpointPersist", "PriorityRequest", "TxnModeWriteWithSharedBuffer")
"""The gates that are accepted for compatibility, but do not change pyetcd's behavior."""
_STAGES = {"AllAlpha": ALPHA, "AllBeta": BETA}

DEFAULTS: dict[str, bool] = {**dict.fromkeys(ALPHA, False), **dict.fromkeys(BETA, True)}
KNOWN_GATES = ("AllAlpha", "AllBeta", *sorted(DEFAULTS))


def parse_gates(text: str, current: dict[str, bool]) -> dict[str, bool]:
    """Return the feature gates in ``current``, updated from a string such as ``"A=true,B=false"``.

    Raises ValueSyntaxError if a gate is unknown, or if its value is missing or is not a boolean.
    """
    wanted: dict[str, bool] = {}
    for part in text.split(","):
        if part:
            name, separator, value = part.partition("=")
            wanted[name.strip()] = _gate_value(name.strip(), separator, value.strip())
    gates = dict(current)
    for name, on in wanted.items():
        if name not in DEFAULTS and name not in _STAGES:
            raise ValueSyntaxError(f"unrecognized feature gate: {name}")
        gates[name] = on
        for member in _STAGES.get(name, ()):
            # A gate that is set by name overrides AllAlpha and AllBeta, regardless of the order.
            gates.setdefault(member, wanted.get(member, on))
    return gates


def _gate_value(name: str, separator: str, value: str) -> bool:
    if not separator:
        raise ValueSyntaxError(f"missing bool value for {name}")
    try:
        return parse_bool(value)
    except ValueSyntaxError:
        reason = f"strconv.ParseBool: parsing {quote(value)}: invalid syntax"
        raise ValueSyntaxError(f"invalid value of {name}={value}, err: {reason}") from None


def enabled(gates: dict[str, bool], name: str) -> bool:
    """Return whether the feature gate ``name`` is enabled, either in ``gates`` or by default."""
    return gates.get(name, DEFAULTS[name])


def stages(gates: dict[str, bool]) -> dict[str, tuple[bool, str]]:
    """Return ``{name: (is_enabled, stage)}`` for all feature gates. The stage is "ALPHA" or "BETA".

    The result is exported as a metric. It includes AllAlpha and AllBeta, which turn all gates of a stage on or off.
    """
    found = {"AllAlpha": (gates.get("AllAlpha", False), "ALPHA"), "AllBeta": (gates.get("AllBeta", False), "BETA")}
    for name in sorted(DEFAULTS):
        found[name] = enabled(gates, name), "ALPHA" if name in ALPHA else "BETA"
    return found


def format_gates(gates: dict[str, bool]) -> str:
    """Format the explicitly set feature gates as comma-separated ``name=value`` pairs, for the startup log."""
    return ",".join(sorted(f"{name}={'true' if on else 'false'}" for name, on in gates.items()))
