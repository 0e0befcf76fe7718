"""The ``pyetcd backup ui`` command, which serves the web UI for an archive."""

from __future__ import annotations

import argparse
import signal
import threading
from contextlib import closing
from pathlib import Path

from pyetcd.backup.errors import BackupError, DamagedArchive
from pyetcd.backup.storage.temp_snapshots import KeptOpen
from pyetcd.backup.ui.api import Answers
from pyetcd.backup.ui.index import Index
from pyetcd.backup.ui.indexer import Reading
from pyetcd.backup.ui.server import Site
from pyetcd.cli.backup.archive import storage_of
from pyetcd.cli.backup.log import PlainLog
from pyetcd.pb.kv_pb2 import KeyValue
from pyetcd.remote_cluster.error_tracker import ErrorTracker
from pyetcd.server.datadir.state_at_revision import key_at, key_rows
from pyetcd.storage.bbolt.reader import BrokenFile
from pyetcd.webui.address import PageError


def serve_page(given: argparse.Namespace) -> int:
    """Serve the web UI until SIGINT or SIGTERM. Raises BackupError or OSError."""
    with closing(KeptOpen(storage_of(given))) as storage:
        _serve(given, storage)
    return 0


def _serve(given: argparse.Namespace, storage: KeptOpen) -> None:
    over, log = threading.Event(), PlainLog()
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: over.set())
    index = Index()
    reading = Reading(storage, index, key_rows, ErrorTracker(log, "backup"))
    answers = Answers(given.archive, reading, index, _key_at)
    try:
        site = Site(given.ui, answers, lambda problem: log.error("a web UI request failed", problem=problem))
    except PageError as error:
        raise BackupError(str(error)) from None
    reading.start()
    print(
        f"{site.url} shows the archive {given.archive}. Open this URL in a browser. Press Ctrl-C to stop.", flush=True
    )
    over.wait()
    site.close()
    reading.stop()


def _key_at(snapshot: Path, revision: int, key: bytes) -> KeyValue | None:
    try:
        return key_at(snapshot, revision, key)
    except BrokenFile as damage:
        raise DamagedArchive(str(damage)) from None
