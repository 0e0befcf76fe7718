"""The words ``pyetcd migrate`` understands."""

from __future__ import annotations

import argparse
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from pyetcd.command_parser import CommandParser
from pyetcd.passwords import NoLogin, add_login_flags, login_of
from pyetcd.secret_words import without_url_passwords

if TYPE_CHECKING:
    from pyetcd.source.client import Access

VERBS = ("plan", "start", "status", "verify", "cutover", "rollback", "stop", "export", "replace")


def parser_of_verbs() -> argparse.ArgumentParser:
    """Return the parser, whose result has the verb as ``verb``."""
    parser = CommandParser(
        prog="pyetcd migrate", description="Move a live etcd cluster into this member without losing a revision."
    )
    verbs = parser.add_subparsers(required=True, dest="verb", metavar="|".join(VERBS))
    plan = verbs.add_parser(
        "plan", allow_abbrev=False, help="look at both sides, change nothing; give it the flags that start will get"
    )
    _source_flags(plan)
    plan.add_argument("--json", action="store_true", help="print for programs")
    start = verbs.add_parser(
        "start",
        allow_abbrev=False,
        help="copy the source and follow it until told otherwise; all flags of the server may be added",
    )
    _start_flags(start)
    status = _running_verb(verbs, "status", "what the migration is doing")
    status.add_argument("--watch", action="store_true", help="go on showing it, until Ctrl-C")
    verify = _running_verb(verbs, "verify", "compare the mirror with the source, all of it")
    verify.add_argument("--restart", action="store_true", help="do not go on with one that was cut short")
    _export_flags(verbs.add_parser("export", allow_abbrev=False, help="keep an official cluster current with a source"))
    _cutover_flags(_running_verb(verbs, "cutover", "let this member take the writes"))
    rollback = _running_verb(verbs, "rollback", "let the old cluster take the writes again")
    rollback.add_argument("--dry-run", action="store_true", help="what stands in the way")
    _switch_limits(rollback)
    stop = _running_verb(verbs, "stop", "end the process; start goes on where it was")
    stop.add_argument("--complete", action="store_true", help="after cutover: end the migration, go on serving")
    stop.add_argument("--unfence", action="store_true", help="with --complete: let writers into the old cluster again")
    verbs.add_parser("replace", add_help=False, help="new members join the cluster itself, the old ones leave")
    return parser


def access_flags(parser: argparse.ArgumentParser, prefix: str, cluster: str) -> None:
    """Add the flags for TLS and the login at a cluster; ``prefix`` stands before their names, such as "to-"."""
    add_login_flags(parser, prefix, f"a user with the role root, if {cluster} asks for one")
    parser.add_argument(f"--{prefix}cacert", default="", metavar="FILE", help=f"certificate authority of {cluster}")
    parser.add_argument(f"--{prefix}cert", default="", metavar="FILE", help=f"client certificate for {cluster}")
    parser.add_argument(f"--{prefix}key", default="", metavar="FILE", help="its key")


def access_of(given: argparse.Namespace, prefix: str = "") -> Access:
    """Return how to get into the cluster that is named.  Raises MigrateError, OSError."""
    from pyetcd.migrate.errors import MigrateError
    from pyetcd.source.client import Access

    try:
        user, password = login_of(given, prefix)
    except NoLogin as problem:
        raise MigrateError(str(problem)) from None
    ca, certificate, key = (getattr(given, f"{prefix}{name}".replace("-", "_")) for name in ("cacert", "cert", "key"))
    return Access(user=user, password=password, ca=ca, certificate=certificate, key=key)


def endpoints_in(text: str) -> list[str]:
    """Split what --from names; a password in a URL is not used, and not remembered."""
    return [each for part in without_url_passwords(text).split(",") if (each := part.strip())]


def _start_flags(parser: argparse.ArgumentParser) -> None:
    _source_flags(parser)
    add = parser.add_argument
    add("--copy", choices=("auto", "snapshot", "range"), default="auto", help="how the base is copied")
    add("--forward-writes", action="store_true", help="take writes to the source while it is followed")
    add(
        "--overwrite",
        action="store_true",
        help="another cluster may take the place of the one that is known: before the cutover the mirror becomes its "
        "copy, after it this member's keys replace those it holds",
    )
    add("--ui", default="", metavar="[HOST]:PORT", help="a web page and /metrics, here or at HOST")


def _export_flags(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add("--from", dest="source", required=True, metavar="URL[,URL]", help="endpoints of the source, pyetcd or official")
    add("--to", required=True, metavar="URL[,URL]", help="endpoints of the target, written to as a client is")
    add("--data-dir", required=True, metavar="DIR", help="where it remembers how far it is")
    access_flags(parser, "", "the source")
    access_flags(parser, "to-", "the target")
    add("--overwrite", action="store_true", help="the target may hold other keys: they are replaced")


def _cutover_flags(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add("--dry-run", action="store_true", help="the steps, and what stands in the way")
    add(
        "--fence",
        choices=("auth", "nospace", "corrupt", "command", "none"),
        default="auth",
        help="how writers are kept away",
    )
    add("--fence-command", dest="command", default="", metavar="COMMAND", help="for --fence command")
    add("--unfence-command", dest="undo", default="", metavar="COMMAND", help="its way back")
    _switch_limits(parser)
    _limit(parser, "--max-lag-seconds", 5.0, "SECONDS", "refuse when the follower is further behind")
    _limit(parser, "--verify-age", 3600.0, "SECONDS", "refuse when the last verify that passed is older")


def _switch_limits(parser: argparse.ArgumentParser) -> None:
    _limit(parser, "--max-pause", 10.0, "SECONDS", "undo all when the pause takes longer")
    _limit(parser, "--max-lag", 1000, "REVISIONS", "refuse when the follower is further behind")


def _limit(parser: argparse.ArgumentParser, flag: str, default: float, unit: str, text: str) -> None:
    parser.add_argument(flag, type=type(default), default=default, metavar=unit, help=f"{text} (default: {default:g})")


def _running_verb(verbs: Any, name: str, text: str) -> argparse.ArgumentParser:
    """Add a verb for the process that runs on a data directory, and return its parser."""
    parser: argparse.ArgumentParser = verbs.add_parser(name, allow_abbrev=False, help=text)
    parser.add_argument("--data-dir", required=True, help="the one that start was given")
    parser.add_argument("--json", action="store_true", help="print for programs")
    return parser


def _source_flags(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add("--from", dest="source", required=True, metavar="URL[,URL]", help="endpoints of the source")
    add("--data-dir", required=True, help="directory of the new member")
    access_flags(parser, "", "the source")
    add("--max-rate", type=float, default=0.0, metavar="BYTES", help="bytes a second of the copy (default: no limit)")


def with_login(words: Sequence[str], access: Access) -> list[str]:
    """Return a command line that names the login, so that a second start need not ask for it again."""
    if not access.password:
        return list(words)
    login = [f"--user={access.user}", f"--password={access.password}", "--password-file="]
    return [*(each for each in words if each not in login), *login]
