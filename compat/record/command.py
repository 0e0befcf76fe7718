"""The options of ``pyetcd compat record``.

The exit status is 0 if the recording is complete, 1 if a failure shortened it, and 2 if it could not start.
"""

from __future__ import annotations

import argparse

from pyetcd.command_line.option_types import Duration, Size
from pyetcd.command_line.parser import CommandParser
from pyetcd.errors import sentence
from pyetcd.remote_cluster.connection_flags import add_connection_flags

from .console_output import print_message

CANNOT_START = 2


def add_command(parent: CommandParser) -> None:
    """Add the ``record`` subcommand to the parser of ``pyetcd compat``."""
    parser = parent.add_command(
        "record",
        "Your traffic: record it through a proxy",
        """Take a snapshot of a cluster, and then run a proxy that forwards client traffic to the cluster and records
        the requests and responses. Point your clients at the proxy's listen addresses, which you set with --route.

        If the recording reaches a limit or fails, the proxy continues to forward traffic. Before you stop the proxy,
        point the clients back at the cluster. Stopping the proxy with Ctrl-C or SIGTERM completes the recording and
        closes all client connections. A recording contains no passwords or tokens, but it contains all keys and values.

        The exit status is 0 if the recording is complete, 1 if a failure ended the recording early, and 2 if the
        recording could not start.""",
        """
        pyetcd compat record traffic --route 127.0.0.1:12379=127.0.0.1:2379

        # Record an API server that uses mutual TLS.
        pyetcd compat record traffic --duration 1h \\
          --route https://127.0.0.1:12379=https://127.0.0.1:2379 \\
          --cert-file server.crt --key-file server.key --trusted-ca-file ca.crt \\
          --cacert ca.crt --cert apiserver.crt --key apiserver.key
        """,
    )
    add = parser.add_argument
    add("directory", metavar="DIR", help="Directory for the recording. It must be empty or not exist.")
    add(
        "--route",
        action="append",
        required=True,
        metavar="LISTEN=MEMBER",
        help="Accept clients on the address LISTEN, and forward their traffic to the cluster member at the address "
        "MEMBER. Write each address as HOST:PORT or as a URL. Repeat this option for each member of the cluster.",
    )
    add(
        "--duration",
        type=Duration(allow_zero=False, is_limit=True),
        metavar="DURATION",
        help="End the recording after this time, such as 90s or 1h30m (default: no limit). The proxy continues to "
        "forward traffic.",
    )
    add(
        "--max-size",
        type=Size(),
        metavar="SIZE",
        help="Maximum total size of the recording's files, including the snapshot (default: no limit). The recording "
        "ends before it would exceed this size, and the proxy continues to forward traffic. SIZE is in bytes or has a "
        "unit, such as 500M or 2GiB.",
    )
    add(
        "--encryption-key-file",
        metavar="FILE",
        help="Encrypt the recording with the key in FILE (default: no encryption). Generate a key with "
        "'openssl rand -hex 32'.",
    )
    _add_listener_tls(parser)
    add_connection_flags(parser, "", "the cluster")


def _add_listener_tls(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument_group("TLS between clients and the proxy").add_argument
    add("--cert-file", default="", metavar="FILE", help="Server certificate that the proxy presents to clients.")
    add("--key-file", default="", metavar="FILE", help="Private key for --cert-file.")
    add(
        "--trusted-ca-file",
        default="",
        metavar="FILE",
        help=(
            "Require each client to present a certificate that is signed by a CA in FILE. To connect to etcd for a "
            "client, the proxy then uses the certificate from --client-identity or --cert that has the client's "
            "names and issuer. Without this option, the proxy forwards all client traffic without a "
            "certificate."
        ),
    )
    add(
        "--client-crl-file",
        default="",
        metavar="FILE",
        help="Reject the client certificates on this revocation list. Use the same list as the cluster's members.",
    )
    add(
        "--client-identity",
        action="append",
        default=[],
        metavar="CERT,KEY",
        help="Certificate and key that the proxy presents to etcd in place of a client's own certificate. The two "
        "certificates must have the same common name and issuer, and CERT must have no additional subject "
        "alternative names. Repeat the option for each client identity. The pair "
        "in --cert and --key also counts as an identity. The proxy rejects a client whose certificate matches no "
        "identity.",
    )


def run(arguments: argparse.Namespace) -> int:
    """Record client traffic until a signal stops the process, and return the exit status."""
    from pyetcd.base.encryption_keys import KeyFileError
    from pyetcd.remote_cluster.errors import ClusterError
    from pyetcd.traffic_recording.records import RecordingError

    from .session import record

    try:
        return 0 if record(arguments) else 1
    except (RecordingError, ClusterError, KeyFileError, OSError) as problem:
        print_message(sentence(problem))
    except KeyboardInterrupt:
        print_message("interrupted before the recording started")
    return CANNOT_START
