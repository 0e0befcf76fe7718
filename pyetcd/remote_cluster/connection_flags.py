"""The connection options of all commands that access a cluster (docs/reference/cli.md#connection-options)."""

from __future__ import annotations

import argparse
import os
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from pyetcd.command_line.passwords import CredentialsError, add_credential_flags, read_credentials
from pyetcd.command_line.redact_args import without_url_passwords

if TYPE_CHECKING:
    from pyetcd.remote_cluster.connection_settings import AccessSettings

TLS_VARIABLES = {"cacert": "ETCDCTL_CACERT", "cert": "ETCDCTL_CERT", "key": "ETCDCTL_KEY"}


def add_connection_flags(parser: argparse.ArgumentParser, prefix: str, cluster: str) -> None:
    """Add the TLS and authentication options for a cluster.

    Args:
        parser: The parser of the command.
        prefix: Text that is prepended to the option names, such as ``to-``.
        cluster: What the help calls the cluster, such as "the source".
    """
    add_credential_flags(parser, prefix, f"User with the root role, if {cluster} requires authentication")
    texts = {
        "cacert": f"CA bundle for verifying {cluster}'s TLS certificates",
        "cert": f"Client certificate for mutual TLS with {cluster}",
        "key": f"Private key for --{prefix}cert",
    }
    for name, text in texts.items():
        default = "" if prefix else f" (default: ${TLS_VARIABLES[name]})"
        parser.add_argument(f"--{prefix}{name}", default="", metavar="FILE", help=f"{text}{default}.")
    parser.add_argument(
        f"--{prefix}tls-server-name",
        default="",
        metavar="NAME",
        help=f"Host name that {cluster}'s TLS certificates must be valid for (default: the host in each URL).",
    )


def connection_option(
    args: argparse.Namespace, name: str, prefix: str = "", environ: Mapping[str, str] = os.environ
) -> str:
    """Return the value of an option such as ``cacert``. Without a prefix, a TLS file defaults to etcdctl's variable."""
    value: str = getattr(args, f"{prefix}{name}".replace("-", "_"))
    return value if value or prefix or name not in TLS_VARIABLES else environ.get(TLS_VARIABLES[name], "")


def access_from_args(
    args: argparse.Namespace, prefix: str = "", environ: Mapping[str, str] = os.environ
) -> AccessSettings:
    """Return the credentials and TLS settings from the parsed command-line arguments ``args``.

    ``prefix`` is the prefix of the option names, such as ``to-`` in ``--to-user``. Environment variables apply only if
    ``prefix`` is empty.

    Raises:
        ClusterError: If the password options conflict, the password file is invalid, or the password prompt fails.
        OSError: If the password file cannot be read.
    """
    from pyetcd.remote_cluster.connection_settings import AccessSettings
    from pyetcd.remote_cluster.errors import ClusterError

    def option(name: str) -> str:
        return connection_option(args, name, prefix, environ)

    try:
        user, password = read_credentials(args, prefix, environ)
    except CredentialsError as problem:
        raise ClusterError(str(problem)) from None
    file = option("password-file")
    return AccessSettings(
        user=user,
        password=password,
        ca=option("cacert"),
        certificate=option("cert"),
        key=option("key"),
        server_name=option("tls-server-name"),
        password_file=os.path.abspath(file) if _can_be_read_again(file) else "",
        option_prefix=prefix,
    )


def _can_be_read_again(file: str) -> bool:
    """Return whether ``file`` is a regular file, and not a pipe or the name of an inherited file descriptor."""
    return os.path.isfile(file) and not file.startswith(("/dev/fd/", "/dev/stdin", "/proc/self/"))


def split_endpoints(text: str) -> list[str]:
    """Split a comma-separated list of URLs.

    A password in a URL is replaced with ``***`` in the result, so that the password is neither used nor saved.
    """
    return [each for part in without_url_passwords(text).split(",") if (each := part.strip())]


def with_credentials(argv: Sequence[str], access: AccessSettings) -> list[str]:
    """Return a copy of the command line ``argv`` with the user and password appended.

    A process that restarts with this command line does not prompt for the password again. If the password came from a
    file that still exists, nothing is appended, so that the process reads the current password from the file.
    """
    if not access.password or os.path.isfile(access.password_file):
        return list(argv)
    login = [f"--user={access.user}", f"--password={access.password}", "--password-file="]
    return [*(each for each in argv if each not in login), *login]
