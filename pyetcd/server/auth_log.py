"""Writes authentication events and warnings about the authentication flags to the log, with etcd's messages."""

from __future__ import annotations

from collections.abc import Mapping

from pyetcd.member.member import Member
from pyetcd.operations.config.config import Config
from pyetcd.operations.logs.logger import Logger
from pyetcd.server.authentication import JWT_OPTIONS, split
from pyetcd.state.auth.passwords import allowed_cost

MAX_FIELD_LENGTH = 1024
"""Longer values are truncated, because an unauthenticated client chooses the user name of a failed login."""


def log_auth_events(member: Member, log: Logger) -> None:
    """Log the member's auth events from now on. Changes that are replayed at startup are not logged again."""
    writers = {"info": log.info, "warn": log.warn, "error": log.error}

    def write(level: str, message: str, fields: Mapping[str, object]) -> None:
        if not member.applier.replaying:
            writers[level](message, {name: _printable(value) for name, value in fields.items()})

    member.auth.on_event = write


def warn_about_auth_flags(config: Config, log: Logger) -> None:
    """Log the parts of --auth-token and --bcrypt-cost that are ignored."""
    kind, options = split(config.auth_token)
    if kind != "jwt" and options:
        log.warn("ignoring options of --auth-token that apply only to JWT", keys=sorted(options))
    elif unknown := sorted(options.keys() - JWT_OPTIONS):
        log.warn("unknown JWT options", keys=unknown)
    if (cost := allowed_cost(config.bcrypt_cost)) != config.bcrypt_cost:
        fields = {"min-cost": 4, "max-cost": 31, "default-cost": cost, "given-cost": config.bcrypt_cost}
        log.warn("use default bcrypt cost instead of the invalid given cost", fields)


def _printable(value: object) -> object:
    if isinstance(value, bytes):
        return value[:MAX_FIELD_LENGTH].decode(errors="replace")
    return value[:MAX_FIELD_LENGTH] if isinstance(value, str) else value
