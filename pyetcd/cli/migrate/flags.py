"""The subcommands and options of ``pyetcd migrate``, and the connection options that other commands share."""

from __future__ import annotations

import argparse
from collections.abc import Sequence
from typing import TYPE_CHECKING

from pyetcd.command_line.parser import CommandParser
from pyetcd.command_line.passwords import CredentialsError, add_credential_flags, read_credentials
from pyetcd.command_line.redact_args import without_url_passwords

if TYPE_CHECKING:
    from pyetcd.remote_cluster.client import Access

UI_HELP = "Serve a web UI and Prometheus metrics at this address (default: off). HOST defaults to localhost."


def build_migrate_parser() -> CommandParser:
    """Return the parser of ``pyetcd migrate``, without the ``replace`` subcommand."""
    parser = CommandParser(
        "pyetcd migrate",
        """Migrate a running etcd cluster to pyetcd, and keep its revisions, leases and users.

        'start' runs a new pyetcd member, called the mirror, that copies the source cluster and replicates its changes.
        'cutover' makes the mirror the primary, and 'rollback' reverses the cutover. If you pass options without a
        command, the command is 'start'.

        As an alternative, 'replace' replaces the members of the existing cluster one at a time.""",
        """
        # Start the mirror on another machine, and leave it running.
        pyetcd migrate start --from http://10.0.0.1:2379 --data-dir new.etcd

        # In a second terminal, verify the copy and cut over.
        pyetcd migrate verify --data-dir new.etcd
        pyetcd migrate cutover --data-dir new.etcd
        pyetcd migrate stop --complete --data-dir new.etcd
        """,
    )
    for add in (_add_plan, _add_start, _add_status, _add_verify, _add_cutover, _add_rollback, _add_stop, _add_export):
        add(parser)
    return parser


def _add_plan(group: CommandParser) -> None:
    parser = group.add_command(
        "plan",
        "Check that a migration is possible, without changing anything",
        """Check the source cluster and the data directory, and report anything that would block a migration. Pass the
        server flags that you intend to pass to 'start'. The exit status is 1 if the migration is not possible.""",
        "pyetcd migrate plan --from http://10.0.0.1:2379 --data-dir new.etcd",
    )
    _source_flags(parser)
    parser.add_argument("--json", action="store_true", help="Print the plan as JSON.")


def _add_start(group: CommandParser) -> None:
    parser = group.add_command(
        "start",
        "Start or resume replication from the source cluster",
        """Start the mirror: a pyetcd member that copies the source cluster and then replicates its changes. The mirror
        logs "mirror follows" when the copy is complete. Until the cutover, the mirror serves reads and rejects writes.

        The command runs until you stop it. To resume, run the same command again. The command also accepts server flags
        (see 'pyetcd --help').""",
        """
        pyetcd migrate start --from http://10.0.0.1:2379 --data-dir new.etcd --ui :8080

        # Use other ports, because the source runs on the same machine.
        pyetcd migrate start --from http://127.0.0.1:2379 --data-dir new.etcd \\
          --listen-client-urls http://127.0.0.1:4379 \\
          --advertise-client-urls http://127.0.0.1:4379 \\
          --listen-peer-urls http://127.0.0.1:4380
        """,
    )
    _source_flags(parser)
    add = parser.add_argument
    add(
        "--copy",
        choices=("auto", "snapshot", "range"),
        default="auto",
        help="Method for the initial copy (default: %(default)s). 'range' copies the current keys without their "
        "history, and does not copy password hashes. "
        "'auto' uses a snapshot if the source supports snapshots.",
    )
    add(
        "--forward-writes",
        action="store_true",
        help="Accept writes before the cutover, and forward them to the source.",
    )
    add(
        "--overwrite",
        action="store_true",
        help="Resume the migration even if --from now points to a different cluster. Before the cutover, this option "
        "replaces the mirror's data with a copy of that cluster. After the cutover, this option replaces the keys in "
        "that cluster with the mirror's keys.",
    )
    add("--ui", default="", metavar="[HOST]:PORT", help=UI_HELP)


def _add_status(group: CommandParser) -> None:
    parser = group.add_command(
        "status",
        "Show the progress of a migration",
        """Show the state of a migration or an export, including the replication lag and any stalled work. If the
        migration or export is not running, the command shows the last saved state.""",
        "pyetcd migrate status --data-dir new.etcd --watch",
    )
    _control_flags(parser)
    parser.add_argument("--watch", action="store_true", help="Update the status continuously until Ctrl-C.")


def _add_verify(group: CommandParser) -> None:
    parser = group.add_command(
        "verify",
        "Verify that the mirror (the new member) matches the source",
        """Compare the hashes, keys, leases, users, roles and permissions of the mirror and the source while both serve
        traffic. The exit status is 1 if they differ. A cutover requires a recent successful comparison.""",
        "pyetcd migrate verify --data-dir new.etcd",
    )
    _control_flags(parser)
    parser.add_argument(
        "--restart", action="store_true", help="Start over instead of resuming an interrupted comparison."
    )


def _add_cutover(group: CommandParser) -> None:
    parser = group.add_command(
        "cutover",
        "Switch writes from the source cluster to the mirror",
        """Block writes to the source cluster (see --fence), wait for the mirror to catch up, and make the mirror the
        primary. The mirror then replicates its writes to the old cluster, so that you can roll back. If a step fails,
        the cutover is undone. Run 'pyetcd migrate verify' first.""",
        """
        pyetcd migrate cutover --data-dir new.etcd --dry-run
        pyetcd migrate cutover --data-dir new.etcd

        # Skip the fence, because all clients already write through the mirror.
        pyetcd migrate cutover --data-dir new.etcd --fence none
        """,
    )
    _control_flags(parser)
    add = parser.add_argument
    add("--dry-run", action="store_true", help="Show the steps and preconditions without making any changes.")
    add(
        "--fence",
        choices=("auth", "nospace", "corrupt", "command", "none"),
        default="auth",
        help="How to block writes to the source (default: %(default)s). 'auth' revokes write permissions, and enables "
        "authentication if necessary. 'nospace' and 'corrupt' raise etcd's NOSPACE or CORRUPT alarm. 'command' runs "
        "--fence-command. 'none' does not block writes.",
    )
    add(
        "--fence-command",
        dest="command",
        default="",
        metavar="COMMAND",
        help="Command that blocks writes to the source. Used with '--fence command'.",
    )
    add("--unfence-command", dest="undo", default="", metavar="COMMAND", help="Command that reverses --fence-command.")
    _switch_limits(parser)
    _limit(parser, "--max-lag-seconds", 5.0, "SECONDS", "Maximum allowed replication lag, in seconds")
    _limit(
        parser, "--verify-age", 3600.0, "SECONDS", "Maximum allowed time since the last successful 'verify', in seconds"
    )


def _add_rollback(group: CommandParser) -> None:
    parser = group.add_command(
        "rollback",
        "Undo a cutover and switch writes back to the old cluster",
        """Reverse a cutover. The command blocks writes to the new member, waits for the old cluster to catch up, and
        makes the old cluster the primary. The new member becomes a mirror again, so you can repeat the cutover.""",
        "pyetcd migrate rollback --data-dir new.etcd",
    )
    _control_flags(parser)
    parser.add_argument("--dry-run", action="store_true", help="Check the preconditions without making any changes.")
    _switch_limits(parser)


def _add_stop(group: CommandParser) -> None:
    parser = group.add_command(
        "stop",
        "Pause a migration, or complete it after the cutover",
        """Stop the migration process and the new pyetcd member. To resume, run 'pyetcd migrate start' again.

        With --complete, the migration ends permanently and the member keeps running. Rollback is then no longer
        possible.""",
        """
        pyetcd migrate stop --data-dir new.etcd
        pyetcd migrate stop --data-dir new.etcd --complete
        """,
    )
    _control_flags(parser)
    add = parser.add_argument
    add(
        "--complete", action="store_true", help="Complete the migration after the cutover, and keep the member running."
    )
    add("--unfence", action="store_true", help="With --complete, allow writes to the old cluster again.")


def _add_export(group: CommandParser) -> None:
    parser = group.add_command(
        "export",
        "Replicate a cluster continuously to another running cluster",
        """Replicate the keys and leases of a pyetcd or etcd cluster to another running cluster, until you press Ctrl-C.
        The command writes to the target as an ordinary client, and it resumes when you run it again. Users and roles
        are not exported.""",
        """
        pyetcd migrate export --from http://10.0.0.1:2379 --to http://10.0.0.2:2379 \\
          --data-dir export-state
        """,
    )
    add = parser.add_argument
    add("--from", dest="source", required=True, metavar="URL[,URL]", help="Client URLs of the source cluster.")
    add("--to", required=True, metavar="URL[,URL]", help="Client URLs of the target cluster.")
    add("--data-dir", required=True, metavar="DIR", help="Directory in which the export saves its progress.")
    add(
        "--overwrite",
        action="store_true",
        help="Export even if the target already contains other keys, and replace those keys.",
    )
    access_flags(parser, "", "the source")
    access_flags(parser, "to-", "the target")


def _source_flags(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add("--from", dest="source", required=True, metavar="URL[,URL]", help="Client URLs of the source cluster.")
    add("--data-dir", required=True, metavar="DIR", help="Data directory of the new member.")
    access_flags(parser, "", "the source")
    add(
        "--max-rate",
        type=float,
        default=0.0,
        metavar="BYTES",
        help="Rate limit for the initial copy, in bytes per second (default: unlimited).",
    )


def _control_flags(parser: argparse.ArgumentParser) -> None:
    """Add the options of a subcommand that controls an existing migration."""
    parser.add_argument("--data-dir", required=True, metavar="DIR", help="Data directory of the migration.")
    parser.add_argument("--json", action="store_true", help="Print the output as JSON.")


def _switch_limits(parser: argparse.ArgumentParser) -> None:
    _limit(
        parser,
        "--max-pause",
        10.0,
        "SECONDS",
        "Maximum time to block writes before the operation is undone, in seconds",
    )
    _limit(parser, "--max-lag", 1000, "REVISIONS", "Maximum allowed replication lag, in revisions")


def _limit(parser: argparse.ArgumentParser, flag: str, default: float, unit: str, text: str) -> None:
    parser.add_argument(flag, type=type(default), default=default, metavar=unit, help=f"{text} (default: {default:g}).")


def access_flags(parser: argparse.ArgumentParser, prefix: str, cluster: str) -> None:
    """Add the TLS and authentication options for a cluster.

    Args:
        parser: The parser of the command.
        prefix: Text that is prepended to the option names, such as ``to-``.
        cluster: What the help calls the cluster, such as "the source".
    """
    add_credential_flags(parser, prefix, f"User with the root role, if {cluster} requires authentication")
    add = parser.add_argument
    add(f"--{prefix}cacert", default="", metavar="FILE", help=f"CA bundle for verifying {cluster}'s TLS certificates.")
    add(f"--{prefix}cert", default="", metavar="FILE", help=f"Client certificate for mutual TLS with {cluster}.")
    add(f"--{prefix}key", default="", metavar="FILE", help=f"Private key for --{prefix}cert.")


def access_from_args(given: argparse.Namespace, prefix: str = "") -> Access:
    """Return the credentials and TLS files from the options of ``access_flags``. Raises MigrateError or OSError."""
    from pyetcd.migrate.errors import MigrateError
    from pyetcd.remote_cluster.client import Access

    try:
        user, password = read_credentials(given, prefix)
    except CredentialsError as problem:
        raise MigrateError(str(problem)) from None
    ca, certificate, key = (getattr(given, f"{prefix}{name}".replace("-", "_")) for name in ("cacert", "cert", "key"))
    return Access(user=user, password=password, ca=ca, certificate=certificate, key=key)


def split_endpoints(text: str) -> list[str]:
    """Split a comma-separated list of URLs. A password in a URL is redacted, so that the password is neither used nor
    saved.
    """
    return [each for part in without_url_passwords(text).split(",") if (each := part.strip())]


def with_credentials(words: Sequence[str], access: Access) -> list[str]:
    """Return the arguments with the credentials appended, so that a restarted process does not prompt again."""
    if not access.password:
        return list(words)
    login = [f"--user={access.user}", f"--password={access.password}", "--password-file="]
    return [*(each for each in words if each not in login), *login]
