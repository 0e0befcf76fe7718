"""Parse ``pyetcd conformance``: run, record, duel, stress, hunt.

Exit codes: 0 the same, 1 different, 2 could not judge.
"""

from __future__ import annotations

import argparse
import signal
import sys
from collections.abc import Callable, Sequence
from contextlib import suppress

from pyetcd.command_parser import CommandParser
from pyetcd.errors import sentence
from pyetcd.passwords import add_login_flags

SAME, DIFFERENT, CANNOT_JUDGE = 0, 1, 2
STARTED = "start COMMAND with etcd's flags, or with its {port}, {peer} and {data} filled in"
HUNT_DESCRIPTION = """\
Start an etcd-compatible cluster, inject faults while clients use it, and check
linearizability, durability, watches, leases and locks. The exit status is 0 if
all guarantees held, 1 after a violation, and 2 if the test could not run."""
HUNT_EXAMPLES = """\
examples:
  pyetcd conformance hunt --server etcd --members 3 --seconds 3600
  pyetcd conformance hunt --server pyetcd --server etcd --members 3
  pyetcd conformance hunt --server pyetcd --members 3 --only stall_leader_disk"""
ALLOW_DIRTY_HELP = "delete all keys and leases before the run; users and roles are kept"


def main(argv: Sequence[str]) -> int:
    """Run a command; ``argv`` is without the program name."""
    arguments = _parser().parse_args(list(argv), argparse.Namespace(words=list(argv)))
    with suppress(ValueError):  # not the main thread: then signals are not ours
        _end_as_by_ctrl_c()
    from .commands import BadCertificate, CannotJudge, CaseError

    handler: Callable[[argparse.Namespace], int] = arguments.handler
    try:
        return handler(arguments)
    except BrokenPipeError:  # `| head`, which is no judgement
        raise
    except (CannotJudge, CaseError, BadCertificate, LookupError, OSError) as error:
        print(f"pyetcd conformance: {sentence(error)}", file=sys.stderr)
        return CANNOT_JUDGE
    except KeyboardInterrupt:
        print("pyetcd conformance: interrupted, nothing was judged", file=sys.stderr)
        return CANNOT_JUDGE


def _end_as_by_ctrl_c() -> None:
    """Treat SIGTERM and SIGHUP as Ctrl-C, so that a judged server is left as it was; `nohup` goes on.

    Raises ValueError.
    """
    for number in (signal.SIGTERM, signal.SIGHUP):
        if signal.getsignal(number) != signal.SIG_IGN:
            signal.signal(number, signal.default_int_handler)


def _parser() -> argparse.ArgumentParser:
    parser = CommandParser(
        prog="pyetcd conformance",
        description="Judge any etcd-compatible server against official etcd 3.7.1, byte by byte.",
    )
    commands = parser.add_subparsers(required=True, metavar="COMMAND")
    _add_run(commands.add_parser("run", help="replay the recorded cases"))
    _add_record(commands.add_parser("record", help="record cases from official etcd 3.7.1"))
    _add_duel(commands.add_parser("duel", help="random calls to two servers in lock-step"))
    _add_stress(commands.add_parser("stress", help="concurrent traffic, and a judgement of its history"))
    _add_hunt(commands.add_parser("hunt", help="inject faults and check consistency guarantees"))
    return parser


def _add_run(parser: argparse.ArgumentParser) -> None:
    parser.set_defaults(handler=lambda arguments: _command("run")(arguments))
    where = parser.add_mutually_exclusive_group(required=True)
    where.add_argument("--endpoint", metavar="URL", help="judge a server that is running; its store must be empty")
    where.add_argument("--server", metavar="COMMAND", help=f"{STARTED}; a fresh one for every case")
    parser.add_argument("--allow-dirty", action="store_true", help=ALLOW_DIRTY_HELP)
    _add_selection(parser)
    _add_reports(parser)
    parser.add_argument("--kubernetes", action="store_true", help="judge only what an API server asks and reads")
    parser.add_argument("--any-release", action="store_true", help="judge also an endpoint whose version is not 3.7")
    _add_reach(parser)


def _add_record(parser: argparse.ArgumentParser) -> None:
    parser.set_defaults(handler=lambda arguments: _command("record")(arguments))
    parser.add_argument("--server", metavar="COMMAND", required=True, help="official etcd 3.7.1")
    parser.add_argument("--missing", action="store_true", help="only cases with steps that were never recorded")
    _add_selection(parser)


def _add_duel(parser: argparse.ArgumentParser) -> None:
    parser.set_defaults(handler=lambda arguments: _command("duel")(arguments))
    for name, text in (("reference", "the server that is right"), ("endpoint", "the server to judge")):
        parser.add_argument(
            f"--{name}", metavar="URL|COMMAND", required=True, help=f"{text}: running, or to be started"
        )
    parser.add_argument("--seed", type=int, default=1, metavar="N", help="first seed (default 1)")
    parser.add_argument("--seeds", type=int, default=1, metavar="N", help="how many seeds, one after the other")
    parser.add_argument("--steps", type=int, default=2000, metavar="N", help="steps for each seed (default 2000)")
    parser.add_argument("--members", type=int, default=1, metavar="N", help="members on either side (default 1)")
    parser.add_argument("--cases", metavar="NAME", action="append", help="play these recorded cases, not random calls")
    parser.add_argument("--only", metavar="GROUP", action="append", help="group of calls; may be repeated")
    parser.add_argument("--shrink", type=int, default=80, metavar="N", help="replays spent on shrinking (default 80)")
    parser.add_argument("--save", metavar="DIR", help="write the shrunk script there as a case")
    parser.add_argument("--keep-going", action="store_true", help="go on with the next seed after a difference")
    parser.add_argument("--allow-dirty", action="store_true", help=ALLOW_DIRTY_HELP)
    _add_reach(parser)


def _add_stress(parser: argparse.ArgumentParser) -> None:
    parser.set_defaults(handler=lambda arguments: _command("stress")(arguments))
    where = parser.add_mutually_exclusive_group(required=True)
    where.add_argument(
        "--endpoint", metavar="URL[,URL...]", help="a server that is running, or all members; the store must be empty"
    )
    where.add_argument("--server", metavar="COMMAND", help="start COMMAND with etcd's flags")
    parser.add_argument("--seconds", type=float, default=10.0, metavar="N", help="how long (default 10)")
    _add_callers(parser)
    parser.add_argument("--pause", type=float, default=0.002, metavar="S", help="mean pause of a caller")
    parser.add_argument("--seed", type=int, default=1, metavar="N")
    parser.add_argument("--allow-dirty", action="store_true", help=ALLOW_DIRTY_HELP)
    _add_reach(parser)


def _add_hunt(parser: argparse.ArgumentParser) -> None:
    parser.set_defaults(handler=lambda arguments: _command("hunt")(arguments))
    parser.description, parser.epilog = HUNT_DESCRIPTION, HUNT_EXAMPLES
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    add = parser.add_argument
    add(
        "--server",
        metavar="COMMAND",
        required=True,
        action="append",
        help="Start members with COMMAND. It gets etcd's flags, unless it has the placeholders {port} and {data}. "
        "Repeat the option for a mixed cluster.",
    )
    add("--members", type=int, metavar="N", help="Run N members: 1, or 3 to 7 (default: one for each --server).")
    add("--seconds", type=float, default=300.0, metavar="N", help="Start no new round after N seconds (default: 300).")
    add("--seed", type=int, default=1, metavar="N", help="Seed the choice and the order of faults (default: 1).")
    add("--only", metavar="FAULT", action="append", default=[], help="Inject only this fault. May be repeated.")
    add("--known", metavar="FILE", default="", help="Accept the violations in FILE, one 'GUARANTEE [FAULT]' per line.")
    add(
        "--again",
        type=int,
        default=5,
        metavar="N",
        help="Try N times to reproduce each violation (default: 5). 0 also disables minimization.",
    )
    add("--keep", metavar="DIR", default="", help="Save the members' logs and data in DIR after each violation.")
    add("--outages", action="store_true", help="Print the longest time without a successful write for each fault.")
    _add_hunt_traffic(parser)
    _add_reports(parser)
    add(
        "--json-summary",
        metavar="FILE",
        help="Write a JSON object with the violations and the faults that were injected, skipped or not tried.",
    )


def _add_hunt_traffic(parser: argparse.ArgumentParser) -> None:
    _add_callers(parser)
    add, loads = parser.add_argument, ("sometimes", "always", "never")
    add("--load", choices=loads, default=loads[0], help="Add unchecked background writes (default: sometimes).")
    add("--kubernetes", action="store_true", help="Send only the key-value requests of a Kubernetes API server.")
    add(
        "--strict-leases",
        action="store_true",
        help="Also check renewals that a member acknowledges right after a pause. etcd 3.7.1 can fail this check.",
    )


def _add_callers(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--clients", type=int, default=8, metavar="N", help="Run N key-value clients (default: 8).")
    parser.add_argument("--keys", type=int, default=5, metavar="N", help="Share N keys among the clients (default: 5).")


def _add_reports(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--json", metavar="FILE", help="Write the result as JSON. Use - for standard output.")
    parser.add_argument("--junit", metavar="FILE", help="Write the result as JUnit XML.")
    parser.add_argument("--html", metavar="FILE", help="Write a self-contained HTML report.")
    parser.add_argument("--title", default="", help="Use this name for the server in reports.")


def _add_selection(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--only", metavar="NAME", action="append", help="group, case or glob; may be repeated")
    parser.add_argument(
        "--skip", metavar="NAME", action="append", default=[], help="leave out; takes what --only takes"
    )
    parser.add_argument("--cases", metavar="DIR", help="case files, instead of the ones that come with this tool")
    parser.add_argument("--jobs", type=int, default=2, metavar="N", help="servers at a time (with --server; default 2)")


def _add_reach(parser: argparse.ArgumentParser) -> None:
    """Add the flags by which a running server is reached: names and variables are etcdctl's."""
    parser.add_argument("--cacert", metavar="FILE")
    parser.add_argument("--cert", metavar="FILE")
    parser.add_argument("--key", metavar="FILE")
    add_login_flags(parser, whose="a user with the role root, where authentication is on")


def _command(name: str) -> Callable[[argparse.Namespace], int]:
    """Return a command, imported when it is called: `--help` needs no grpcio."""
    from . import commands

    handler: Callable[[argparse.Namespace], int] = getattr(commands, name)
    return handler


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
