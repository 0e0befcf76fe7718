"""``pyetcd backup``: continuous backup and point-in-time recovery (docs/guides/backup/point-in-time-recovery.md)."""

from __future__ import annotations

import argparse
import json
import shutil
import signal
import sys
from collections.abc import Callable, Sequence
from pathlib import Path
from types import FrameType
from typing import TYPE_CHECKING, Any, NoReturn

from pyetcd.cli.migrate_flags import access_flags
from pyetcd.command_parser import CommandParser

if TYPE_CHECKING:
    from pyetcd.backup.archive import Archive

FAILED = 1
SPOOL_BYTES = 1 << 30
SERVED = "http://127.0.0.1:2399"


def main(arguments: Sequence[str]) -> int:
    """Run the verb; the result is the exit status."""
    parser = _parser()
    given, flags = parser.parse_known_args(arguments)
    if flags and given.run is not _serve:
        parser.error(f"unrecognized arguments: {' '.join(flags)}")
    given.flags = flags
    from pyetcd.backup.errors import BackupError
    from pyetcd.source.errors import SourceError
    from pyetcd.storage.bbolt.reader import BrokenFile

    for number in (signal.SIGTERM, signal.SIGHUP):  # `run` and `serve` have ways of their own
        if signal.getsignal(number) is not signal.SIG_IGN:
            signal.signal(number, _end)
    try:
        run: Callable[[argparse.Namespace], int] = given.run
        return run(given)
    except (BackupError, SourceError, BrokenFile) as error:
        print(f"Error: {error}", file=sys.stderr)
        return FAILED


def _end(number: int, _: FrameType | None) -> NoReturn:
    """End in order, so that what was begun is removed; the status is what a shell says of this signal."""
    sys.exit(128 + number)


def _parser() -> argparse.ArgumentParser:
    parser = CommandParser(prog="pyetcd backup", description="Record a living etcd, and have any revision of it again.")
    verbs = parser.add_subparsers(required=True, metavar="run|list|restore|serve|page|history|check")
    _run_flags(_verb(verbs, "run", _run, "record a cluster until Ctrl-C; started again, it goes on where it was"))
    listing = _verb(verbs, "list", _list, "what an archive can give back, and what is missing")
    listing.add_argument("--json", action="store_true")
    restore = _verb(verbs, "restore", _restore, "write a snapshot file of a moment, for `etcdutl snapshot restore`")
    _moment_flags(restore)
    restore.add_argument("--output", required=True, metavar="FILE", help="the file to write; it must not exist")
    serve = _verb(verbs, "serve", _serve, "an etcd as it was at a moment, in memory; flags of the server may be added")
    _moment_flags(serve)
    _kubernetes_flags(serve)
    serve.add_argument("--listen-client-urls", default=SERVED, metavar="URL[,URL]", help=f"default: {SERVED}")
    page = _verb(verbs, "page", _page, "a web page to look into an archive: a time line to drag, keys, differences")
    page.add_argument("--ui", default=":0", metavar="[HOST]:PORT", help="where (default: a free port of this machine)")
    _history_flags(_verb(verbs, "history", _history, "every change of a key, also of one that is gone"))
    _kubernetes_flags(
        _verb(verbs, "check", _check, "restore an archive or a snapshot file, and prove that it is whole")
    )
    return parser


def _verb(verbs: Any, name: str, run: Callable[[argparse.Namespace], int], text: str) -> argparse.ArgumentParser:
    verb: argparse.ArgumentParser = verbs.add_parser(name, allow_abbrev=False, help=text, description=text)
    verb.add_argument("archive", metavar="ARCHIVE", help="a folder, s3://BUCKET/PREFIX, gs://… or az://…")
    verb.add_argument("--key-file", metavar="FILE", help="the key that encrypts the archive: `openssl rand -hex 32`")
    verb.set_defaults(run=run)
    return verb


def _run_flags(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add("--from", dest="source", required=True, metavar="URL[,URL]", help="endpoints of the cluster")
    access_flags(parser, "", "the cluster")
    add("--keep", default="", metavar="TIME", help="remove what is older, such as 30d (default: keep all)")
    add("--metrics", default="", metavar="[HOST]:PORT", help="serve metrics for Prometheus")
    waiting = "where files wait for upload or encryption (default: below ~/.local/state/pyetcd)"
    add("--spool", default="", metavar="FOLDER", help=waiting)
    add("--spool-bytes", type=int, default=SPOOL_BYTES, metavar="N", help="of changes that may wait (default: 1 GiB)")


def _history_flags(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add("key", metavar="KEY")
    add("--prefix", action="store_true", help="all keys that begin with KEY")
    add("--since", default="", metavar="TIME", help="leave out what is older")
    add("--until", default="", metavar="TIME", help="leave out what is newer")
    add("--show-secrets", action="store_true", help="values of Kubernetes' Secrets, too")
    add("--json", action="store_true", help="a line for each change, values in base64")


def _kubernetes_flags(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add("--kube-apiserver", type=_program, metavar="PATH", help="start this API server on the state")
    example = "for the API server, as in --kube-flag=--encryption-provider-config=FILE; may be repeated"
    add("--kube-flag", dest="kube_flags", action="append", default=[], metavar="FLAG", help=example)


def _program(name: str) -> str:
    if shutil.which(name) is None:
        raise argparse.ArgumentTypeError(f"there is no program {name}")
    return name


def _moment_flags(parser: argparse.ArgumentParser) -> None:
    which = parser.add_mutually_exclusive_group(required=True)
    times = '"2026-12-23 10:31:05", "10:31", "10 minutes ago", or latest'
    which.add_argument("--at", metavar="TIME", help=f"{times}; local time, unless UTC or +01:00 stands behind it")
    which.add_argument("--revision", type=int, metavar="N")


def _run(given: argparse.Namespace) -> int:
    from pyetcd.cli.backup.run import record

    return record(given)


# -- looking at an archive -------------------------------------------------------------------------------------------


def _list(given: argparse.Namespace) -> int:
    from pyetcd.backup.archive import Archive
    from pyetcd.backup.contents import as_dict, as_text
    from pyetcd.cli.backup.archive import storage_of
    from pyetcd.golang.sizes import human_bytes

    archive = Archive(storage_of(given))
    if given.json:
        print(json.dumps(as_dict(archive), indent=1))
    else:
        size = human_bytes(sum(archive.sizes.values()))
        print(f"{as_text(archive)}\n{size} in {len(archive.sizes)} files, {len(archive.timeline.bases)} snapshots")
    return 0


def _restore(given: argparse.Namespace) -> int:
    from pyetcd.backup.archive import with_archive
    from pyetcd.backup.past import past
    from pyetcd.cli.backup.archive import storage_of
    from pyetcd.cli.backup.moment import ProgressLine, dated_by, state_of
    from pyetcd.server.datadir.past_state import refuse_existing, write_past

    target = Path(given.output)
    refuse_existing(target)

    def restore(archive: Archive) -> None:
        dated = dated_by(archive, given)
        with past(archive, archive.timeline.way_to(*dated)) as found:
            write_past(state_of(found, ProgressLine()), target)

    with_archive(storage_of(given), restore)
    print(f"{target} is written: `etcdutl snapshot restore` and `pyetcd snapshot restore` take it")
    return 0


def _serve(given: argparse.Namespace) -> int:
    from pyetcd.cli.backup.serve import serve_past

    return serve_past(given)


def _page(given: argparse.Namespace) -> int:
    from pyetcd.cli.backup.page import serve_page

    return serve_page(given)


def _history(given: argparse.Namespace) -> int:
    from pyetcd.cli.backup.history import show_history

    return show_history(given)


def _check(given: argparse.Namespace) -> int:
    from pyetcd.cli.backup.check.command import check

    return check(given)
