"""Redact secrets in command lines. This module lists every pyetcd flag whose value can contain a secret."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

HIDDEN = "***"
PASSWORDS = frozenset(("password", "to-password", "discovery-password"))
LOGINS = frozenset(("user", "to-user", "discovery-user"))
"""Flags whose value is NAME:PASSWORD."""
COMMANDS = frozenset(("fence-command", "unfence-command", "hold-command", "route-command", "run"))
"""Flags whose value is a user-supplied command line, which can contain any secret."""
TAKE_A_VALUE = PASSWORDS | LOGINS | COMMANDS


def without_secrets(argv: Iterable[str]) -> list[str]:
    """Return the arguments with every secret replaced by ``***``."""
    return list(_redact(argv))


def _redact(argv: Iterable[str]) -> Iterator[str]:
    pending_flag = ""  # the flag whose value is the next argument
    for argument in argv:
        if pending_flag:
            yield redact_value(pending_flag, argument)
            pending_flag = ""
            continue
        flag, equals, value = argument.partition("=")
        name = flag.lstrip("-") if flag.startswith("-") else ""
        pending_flag = name if name in TAKE_A_VALUE and not equals else ""
        yield f"{flag}={redact_value(name, value)}" if equals else redact_value("", argument)


def redact_value(flag: str, value: str) -> str:
    """Return the value of a flag or an environment variable, with any secret redacted."""
    if not value:
        return value
    if flag in PASSWORDS or flag in COMMANDS or "PASSWORD" in flag:
        return HIDDEN
    if flag in LOGINS:
        name, colon, _ = value.partition(":")
        return f"{name}:{HIDDEN}" if colon else name
    return without_url_passwords(value) if "@" in value else value


def program_only(command: str) -> str:
    """Return only the program name from a command line that the user supplied.

    The arguments and the environment variable assignments are omitted, because they can contain secrets.
    """
    argv = [argument for argument in command.split() if "=" not in argument]
    return f"{argv[0]} …" if argv else HIDDEN


def without_url_passwords(text: str) -> str:
    """Return ``text`` with ``***`` in place of the password in every URL such as https://NAME:PASSWORD@HOST."""
    import re  # imported lazily, because most command lines contain no such URL

    return re.sub(r"(://[^/\s:@]*):[^/\s]*@", rf"\1:{HIDDEN}@", text)
