"""``pyetcd backup serve``: the process of an etcd that holds a past moment."""

from __future__ import annotations

import argparse
import gc
import sys
from urllib.parse import urlsplit

from pyetcd.backup.archive import Archive, with_archive
from pyetcd.backup.past import past
from pyetcd.cli.backup.archive import storage_of
from pyetcd.cli.backup.moment import dated_by, state_of
from pyetcd.cli.last_line import end_as
from pyetcd.operations.config.command_line import HelpWanted, UsageError, parse_command_line
from pyetcd.operations.config.config import Config
from pyetcd.operations.config.load import load_config
from pyetcd.operations.config.settings import FatalExit
from pyetcd.operations.logs.logger import Logger
from pyetcd.server.memory import MemoryState
from pyetcd.server.past_member import PastServer, in_memory, load_from
from pyetcd.server.process.serve import Process, serve
from pyetcd.server.process.signals import end_process
from pyetcd.server.server import build

PEERS = "http://127.0.0.1:0"
"""It has none; any free port does."""
LOOPBACK = ("127.0.0.1", "::1", "localhost")
BAD_USAGE = 2


def serve_past(given: argparse.Namespace) -> int:
    """Serve until a signal comes, which ends the process.  Raises BackupError, BrokenFile, OSError."""
    gc.disable()  # as for any server: until the load is done
    try:
        config, log = _config(given)
    except (HelpWanted, UsageError) as error:
        print(f"Error: {error or 'flags of the server: see pyetcd --help'}", file=sys.stderr)
        return BAD_USAGE
    except FatalExit as ending:
        return end_as(ending)
    urls = given.listen_client_urls
    if not all(urlsplit(each).hostname in LOOPBACK for each in urls.split(",")):
        print("Warning: whoever reaches it can read everything, secrets too: it has no logins", file=sys.stderr)
    revision, backend = with_archive(storage_of(given), lambda archive: _load(archive, given))

    def serving() -> None:
        print(f"{urls} serves revision {revision} until Ctrl-C; what is written there is forgotten", flush=True)

    def past_server(process: Process) -> PastServer:
        load = load_from(backend)
        server = build(process.config, process.log, process.reactor, crash=process.crash, left=process.stop, load=load)
        return PastServer(server, serving)

    end_process(serve(config, log, past_server))


def _load(archive: Archive, given: argparse.Namespace) -> tuple[int, MemoryState]:
    dated = dated_by(archive, given)
    with past(archive, archive.timeline.way_to(*dated)) as found:
        return dated.revision, in_memory(state_of(found))


def _config(given: argparse.Namespace) -> tuple[Config, Logger]:
    """Return the configuration of a lone member.  Raises UsageError, HelpWanted, FatalExit."""
    urls = given.listen_client_urls
    peers = [f"--listen-peer-urls={PEERS}", f"--initial-advertise-peer-urls={PEERS}", f"--initial-cluster=past={PEERS}"]
    clients = [f"--listen-client-urls={urls}", f"--advertise-client-urls={urls}"]
    words = ["--name=past", "--log-level=error", *peers, *clients, *given.flags]
    return load_config([sys.argv[0], *words], parse_command_line(words), {})
