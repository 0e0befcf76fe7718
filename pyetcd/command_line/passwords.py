"""Reads etcd credentials from options, environment variables, a file or a prompt, following etcdctl's conventions.

A command calls ``add_credential_flags`` on its parser, and then ``read_credentials`` on the parsed arguments.
"""

from __future__ import annotations

import os
import sys
from argparse import ArgumentParser, Namespace
from collections.abc import Mapping
from getpass import getpass
from typing import NamedTuple

USER, PASSWORD = "ETCDCTL_USER", "ETCDCTL_PASSWORD"


class CredentialsError(ValueError):
    """The password could not be determined. The message gives the reason."""


class UserCredentials(NamedTuple):
    """A user name and a password. Both are empty if the command does not authenticate."""

    user: str = ""
    password: str = ""


def add_credential_flags(parser: ArgumentParser, prefix: str = "", user_help: str = "User to authenticate as") -> None:
    """Add ``--user``, ``--password`` and ``--password-file`` to a parser.

    Args:
        parser: The parser of the command.
        prefix: Text that is prepended to the option names. For example, ``to-`` turns ``--user`` into ``--to-user``.
        user_help: The first sentence of the help for ``--user``, without the final period.
    """
    add = parser.add_argument
    user_default, password_default = ("none", "none") if prefix else (f"${USER}", f"${PASSWORD}")
    add(
        f"--{prefix}user",
        default="",
        metavar="NAME[:PASSWORD]",
        help=f"{user_help} (default: {user_default}). If you provide no password, the command prompts for it.",
    )
    add(
        f"--{prefix}password",
        default="",
        metavar="PASSWORD",
        help=f"Password for --{prefix}user (default: {password_default}). If you pass this option, the value of "
        f"--{prefix}user is not split into NAME:PASSWORD, so the user name can contain a colon.",
    )
    add(
        f"--{prefix}password-file",
        default="",
        metavar="FILE",
        help="Read the password from FILE, which must contain exactly one line.",
    )


def read_credentials(args: Namespace, prefix: str = "", environ: Mapping[str, str] = os.environ) -> UserCredentials:
    """Return the user name and password from the parsed options ``args``. Prompt for the password if it is missing.

    ``prefix`` must be the option prefix that was passed to ``add_credential_flags``. If ``prefix`` is empty,
    ETCDCTL_USER and ETCDCTL_PASSWORD supply missing values.

    Raises:
        CredentialsError: If both a password and a password file are given, if the file's content is invalid, or if the
            prompt fails.
        OSError: If the password file cannot be read.
    """
    user, password, file = (
        getattr(args, f"{prefix}{name}".replace("-", "_")) for name in ("user", "password", "password-file")
    )
    if password and file:
        raise CredentialsError(f"cannot use both --{prefix}password and --{prefix}password-file. Pass only one of them")
    password = read_password(file) if file else password
    if not prefix:
        user, password = _with_environment(user, password, environ)
    if not user or password:
        return UserCredentials(user, password) if user else UserCredentials()
    name, colon, password = user.partition(":")
    return UserCredentials(name, password if colon else _prompt(user, prefix))


def _with_environment(user: str, password: str, environ: Mapping[str, str]) -> tuple[str, str]:
    """Return the user and the password, taking a missing value from ETCDCTL_USER or ETCDCTL_PASSWORD.

    If ``user`` has the form ``NAME:PASSWORD``, ETCDCTL_PASSWORD is ignored.
    """
    if password or ":" in user:
        return user or environ.get(USER, ""), password
    return user or environ.get(USER, ""), environ.get(PASSWORD, "")


def read_password(path: str) -> str:
    """Read a password from a file. Remove any trailing newlines or byte order mark added by an editor.

    Raises:
        CredentialsError: If the file is not valid UTF-8, is empty, or has more than one line.
        OSError: If the file cannot be read.
    """
    with open(path, "rb") as file:
        content = file.read()
    try:
        password = content.decode("utf-8-sig").rstrip("\r\n")
    except UnicodeDecodeError:
        raise CredentialsError(f"invalid password file {path}: the file is not valid UTF-8") from None
    if not password or "\n" in password:
        raise CredentialsError(f"invalid password file {path}: expected exactly one line that contains the password")
    return password


def _prompt(user: str, prefix: str) -> str:
    """Prompt for the password. Raises CredentialsError if there is no terminal or no input."""
    if sys.stdin is None or not sys.stdin.isatty():
        advice = f"Pass --{prefix}password-file" + ("" if prefix else f" or set {PASSWORD}")
        raise CredentialsError(
            f"cannot prompt for the password of user {user}, because standard input is not a terminal. {advice}"
        )
    try:
        return getpass(f"Password for {user} (--{prefix}user): ")
    except EOFError:
        raise CredentialsError(
            f"no password was entered for user {user}. Enter the password at the prompt, or pass "
            f"--{prefix}password-file"
        ) from None
