"""The ``pyetcd conformance`` command and its subcommands.

The exit status is 0 if the server passed, 1 if it failed, and 2 if it could not be tested.
"""

from __future__ import annotations

import argparse
import signal
import sys
from collections.abc import Callable, Sequence
from contextlib import suppress

from pyetcd.command_line.parser import CommandParser
from pyetcd.command_line.passwords import add_credential_flags
from pyetcd.errors import sentence

SAME, DIFFERENT, CANNOT_TEST = 0, 1, 2
EXIT_STATUS = "The exit status is 0 if the server passed, 1 if it failed, and 2 if it could not be tested."
RUNNING_SERVER_WARNING = "Warning: On a running server, the tests can delete any key."
ALLOW_DIRTY_HELP = "Delete all keys and leases of a running server before the test. Users and roles are kept."


def main(argv: Sequence[str]) -> int:
    """Run a subcommand and return the exit status. ``argv`` does not include the program name."""
    arguments = build_parser().parse_args(list(argv), argparse.Namespace(words=list(argv)))
    with suppress(ValueError):  # Only the main thread can install signal handlers.
        _treat_signals_as_interrupts()
    from .commands import BadCertificate, CaseError
    from .wire.probe import CannotTest

    handler: Callable[[argparse.Namespace], int] = arguments.handler
    try:
        return handler(arguments)
    except BrokenPipeError:  # A closed pipe is not a test result. cli/main.py handles it.
        raise
    except (CannotTest, CaseError, BadCertificate, LookupError, OSError) as error:
        print(f"pyetcd conformance: {sentence(error)}", file=sys.stderr)
        return CANNOT_TEST
    except KeyboardInterrupt:
        print("pyetcd conformance: interrupted before the test finished", file=sys.stderr)
        return CANNOT_TEST


def _treat_signals_as_interrupts() -> None:
    """Handle SIGTERM and SIGHUP like Ctrl-C, so that the server under test is restored to its original state.

    An ignored signal stays ignored, as under ``nohup``. Raises ValueError outside the main thread.
    """
    for number in (signal.SIGTERM, signal.SIGHUP):
        if signal.getsignal(number) != signal.SIG_IGN:
            signal.signal(number, signal.default_int_handler)


def build_parser() -> CommandParser:
    """Return the parser of ``pyetcd conformance``."""
    parser = CommandParser(
        "pyetcd conformance",
        f"""Test any etcd-compatible server against the behavior of upstream etcd 3.7.1.

        {EXIT_STATUS}""",
        """
        pyetcd conformance run --server pyetcd --html report.html
        pyetcd conformance duel --reference etcd --endpoint pyetcd
        pyetcd conformance hunt --server pyetcd --members 3
        """,
    )
    for add in (_add_run, _add_duel, _add_stress, _add_hunt, _add_record):
        add(parser)
    return parser


def _add_command(group: CommandParser, name: str, summary: str, description: str, examples: str) -> CommandParser:
    parser = group.add_command(name, summary, description, examples, allow_abbrev=True)
    parser.set_defaults(handler=lambda arguments: _command(name)(arguments))
    return parser


def _add_run(group: CommandParser) -> None:
    parser = _add_command(
        group,
        "run",
        "Replay recorded requests and compare the responses with etcd's",
        f"""Replay requests that were recorded from etcd 3.7.1, and compare the responses byte by byte. {EXIT_STATUS}

        {RUNNING_SERVER_WARNING}""",
        """
        pyetcd conformance run --server pyetcd --only kv/compact
        pyetcd conformance run --endpoint http://127.0.0.1:2379 --html report.html
        """,
    )
    where = parser.add_mutually_exclusive_group(required=True)
    where.add_argument(
        "--endpoint", metavar="URL", help="Test a running server. It must have no keys, leases or alarms."
    )
    where.add_argument(
        "--server",
        metavar="COMMAND",
        help="Start a new server with COMMAND for each case. etcd's flags are appended to COMMAND, unless COMMAND "
        "contains the placeholders {port}, {peer} and {data}.",
    )
    add = parser.add_argument
    add("--allow-dirty", action="store_true", help=ALLOW_DIRTY_HELP)
    _add_selection(parser)
    _add_reports(parser)
    add("--kubernetes", action="store_true", help="Check only the requests and fields that Kubernetes uses.")
    add("--any-release", action="store_true", help="Test a running server even if it does not report version 3.7.")
    _add_connection_options(parser)


def _add_record(group: CommandParser) -> None:
    parser = _add_command(
        group,
        "record",
        "Record the expected responses for test cases from etcd 3.7.1",
        """Run test cases on etcd 3.7.1, and write its responses into the case files. If the responses of a case are not
        repeatable, the case is not written and the exit status is 1.""",
        "pyetcd conformance record --server etcd --cases my-cases --missing",
    )
    add = parser.add_argument
    add("--server", metavar="COMMAND", required=True, help="Command that starts etcd 3.7.1.")
    add("--missing", action="store_true", help="Record only the cases that have unrecorded steps.")
    _add_selection(parser)


def _add_duel(group: CommandParser) -> None:
    parser = _add_command(
        group,
        "duel",
        "Compare two servers with random requests (differential testing)",
        f"""Send the same random requests to two servers, and compare the responses. At the first difference, the
        command minimizes the requests to a short script that reproduces the difference. {EXIT_STATUS}

        {RUNNING_SERVER_WARNING}""",
        """
        pyetcd conformance duel --reference etcd --endpoint pyetcd --seeds 5
        pyetcd conformance duel --reference etcd --endpoint pyetcd --members 3
        """,
    )
    add = parser.add_argument
    for name, role in (("reference", "The server whose responses are expected"), ("endpoint", "The server under test")):
        add(f"--{name}", metavar="URL|COMMAND", required=True, help=f"{role}: its URL, or a command that starts it.")
    add("--seed", type=int, default=1, metavar="N", help="First random seed (default: %(default)s).")
    add("--seeds", type=int, default=1, metavar="N", help="Number of consecutive seeds to run (default: %(default)s).")
    add("--steps", type=int, default=2000, metavar="N", help="Number of steps for each seed (default: %(default)s).")
    add(
        "--members",
        type=int,
        default=1,
        metavar="N",
        help="Number of members in each of the two clusters (default: %(default)s). For more than 1, --reference and "
        "--endpoint must be server commands, not URLs.",
    )
    add(
        "--cases",
        metavar="NAME",
        action="append",
        help="Replay this group, case or glob of recorded cases instead of random requests. May be repeated.",
    )
    add(
        "--only",
        metavar="GROUP",
        action="append",
        help="Send only this group of requests. May be repeated (default: all).",
    )
    add(
        "--shrink",
        type=int,
        default=80,
        metavar="N",
        help="Maximum number of replays to minimize a difference (default: %(default)s).",
    )
    add("--save", metavar="DIR", help="Save each minimized script in DIR as a test case.")
    add("--keep-going", action="store_true", help="Continue with the next seed after a difference.")
    add("--allow-dirty", action="store_true", help=ALLOW_DIRTY_HELP)
    _add_connection_options(parser)


def _add_stress(group: CommandParser) -> None:
    parser = _add_command(
        group,
        "stress",
        "Run concurrent clients and check linearizability",
        f"""Run concurrent clients and watchers, and check linearizability and the watch guarantees. {EXIT_STATUS}

        {RUNNING_SERVER_WARNING}""",
        "pyetcd conformance stress --server pyetcd --seconds 60",
    )
    where = parser.add_mutually_exclusive_group(required=True)
    where.add_argument(
        "--endpoint",
        metavar="URL[,URL...]",
        help="Test a running server or cluster, with the URL of each member. It must have no keys, leases or alarms.",
    )
    where.add_argument(
        "--server", metavar="COMMAND", help="Start the server with COMMAND. etcd's flags are appended to COMMAND."
    )
    add = parser.add_argument
    add(
        "--seconds", type=float, default=10.0, metavar="N", help="Run the clients for N seconds (default: %(default)g)."
    )
    _add_client_options(parser)
    add(
        "--pause",
        type=float,
        default=0.002,
        metavar="SECONDS",
        help="Average time that a client waits between requests, in seconds (default: %(default)g).",
    )
    add("--seed", type=int, default=1, metavar="N", help="Random seed for the requests (default: %(default)s).")
    add("--allow-dirty", action="store_true", help=ALLOW_DIRTY_HELP)
    _add_connection_options(parser)


def _add_hunt(group: CommandParser) -> None:
    parser = _add_command(
        group,
        "hunt",
        "Inject faults and check consistency guarantees",
        """Start an etcd-compatible cluster, inject faults while clients use it, and check linearizability, durability,
        watches, leases and locks. The exit status is 0 if all guarantees held, 1 after a violation, and 2 if the test
        could not run.""",
        """
        pyetcd conformance hunt --server etcd --members 3 --seconds 3600
        pyetcd conformance hunt --server pyetcd --server etcd --members 3
        pyetcd conformance hunt --server pyetcd --members 3 --only stall_leader_disk
        """,
    )
    add = parser.add_argument
    add(
        "--server",
        metavar="COMMAND",
        required=True,
        action="append",
        help="Start members with COMMAND. etcd's flags are appended to COMMAND, unless COMMAND contains the "
        "placeholders {port} and {data}. Repeat the option for a mixed cluster.",
    )
    add("--members", type=int, metavar="N", help="Run N members: 1, or 3 to 7 (default: one for each --server).")
    add("--seconds", type=float, default=300.0, metavar="N", help="Start no new round after N seconds (default: 300).")
    add("--seed", type=int, default=1, metavar="N", help="Seed the choice and the order of faults (default: 1).")
    add(
        "--only",
        metavar="FAULT",
        action="append",
        default=[],
        help="Inject only this fault. May be repeated (default: all).",
    )
    add(
        "--known-violations",
        "--known",
        dest="known",
        metavar="FILE",
        default="",
        help="Do not fail on the violations that FILE lists. Each line has the form 'GUARANTEE [FAULT]'.",
    )
    add(
        "--repro-attempts",
        "--again",
        dest="again",
        type=int,
        default=5,
        metavar="N",
        help="Try N times to reproduce each violation (default: 5). 0 also disables minimization.",
    )
    add(
        "--artifacts-dir",
        "--keep",
        dest="keep",
        metavar="DIR",
        default="",
        help="Save the members' logs and data in DIR after each violation.",
    )
    # These abbreviations of --again and --known must keep working, but they also match the longer option names.
    add("--a", dest="again", type=int, default=argparse.SUPPRESS, help=argparse.SUPPRESS)
    add("--kn", "--kno", "--know", dest="known", default=argparse.SUPPRESS, help=argparse.SUPPRESS)
    add("--outages", action="store_true", help="Print the longest time without a successful write for each fault.")
    _add_hunt_traffic(parser)
    _add_reports(parser)
    add(
        "--json-summary",
        metavar="FILE",
        help="Write a JSON object with the violations and the faults that were injected, skipped or not tried.",
    )


def _add_hunt_traffic(parser: argparse.ArgumentParser) -> None:
    _add_client_options(parser)
    add, loads = parser.add_argument, ("sometimes", "always", "never")
    add(
        "--load",
        choices=loads,
        default=loads[0],
        help="When to add background writes, whose results are not checked (default: sometimes).",
    )
    add("--kubernetes", action="store_true", help="Send only the key-value requests of a Kubernetes API server.")
    add(
        "--strict-leases",
        action="store_true",
        help="Also check renewals that a member acknowledges right after a pause. etcd 3.7.1 can fail this check.",
    )


def _add_client_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--clients", type=int, default=8, metavar="N", help="Run N key-value clients (default: 8).")
    parser.add_argument("--keys", type=int, default=5, metavar="N", help="Share N keys among the clients (default: 5).")


def _add_reports(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--json", metavar="FILE", help="Write the result as JSON. Use - for standard output.")
    parser.add_argument("--junit", metavar="FILE", help="Write the result as JUnit XML.")
    parser.add_argument("--html", metavar="FILE", help="Write a self-contained HTML report.")
    parser.add_argument("--title", default="", help="Name of the server in reports (default: its command or URL).")


def _add_selection(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add(
        "--only",
        metavar="NAME",
        action="append",
        help="Run only this group (kv), case (kv/compact) or glob (traps/1*). May be repeated (default: all cases).",
    )
    add("--skip", metavar="NAME", action="append", default=[], help="Skip this group, case or glob. May be repeated.")
    add("--cases", metavar="DIR", help="Directory of case files (default: the cases that come with pyetcd).")
    add("--jobs", type=int, default=2, metavar="N", help="With --server, run N cases at a time (default: %(default)s).")


def _add_connection_options(parser: argparse.ArgumentParser) -> None:
    """Add the TLS and authentication options for a running server. They have the same names as in etcdctl."""
    parser.add_argument("--cacert", metavar="FILE", help="CA certificates that are used to verify a running server.")
    parser.add_argument("--cert", metavar="FILE", help="Client certificate for mutual TLS with a running server.")
    parser.add_argument("--key", metavar="FILE", help="Private key for --cert.")
    add_credential_flags(parser, whose="User with the root role, if the server requires authentication")


def _command(name: str) -> Callable[[argparse.Namespace], int]:
    """Import and return the function of a subcommand. The late import keeps grpcio out of ``--help``."""
    from . import commands

    handler: Callable[[argparse.Namespace], int] = getattr(commands, name)
    return handler


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
