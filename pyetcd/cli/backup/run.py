"""``pyetcd backup run``: the recorder as a process, with its signals, its log and its status line."""

from __future__ import annotations

import argparse
import signal
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from types import FrameType
from typing import Any

import grpc

from pyetcd.backup.recording.recorder import Recorder
from pyetcd.backup.recording.retention import thin_out
from pyetcd.backup.storage.ownership import cluster_of, owned
from pyetcd.backup.storage.storage import Storage
from pyetcd.backup.times import now, parse_duration, shown
from pyetcd.cli.backup.archive import storage_of
from pyetcd.cli.backup.base import BaseMaker
from pyetcd.cli.ending import ENDING
from pyetcd.cli.migrate_flags import access_of, endpoints_in
from pyetcd.errors import sentence
from pyetcd.golang.sizes import human_bytes
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.server.datadir.past_state import revisions_of
from pyetcd.source.client import LOGIN_ADVICE, ClusterClient, details
from pyetcd.source.errors import SourceError, SourceLost
from pyetcd.source.supervised import Supervised
from pyetcd.source.troubles import Troubles

LEEWAY = 10
"""A tenth more than wanted is kept, so that a new snapshot is not needed all the time."""
THIN_SECONDS = 3600.0
QUIET_SECONDS = 600.0
"""Between two lines about progress where no terminal shows the present one."""


def record(given: argparse.Namespace) -> int:
    """Record until a signal comes.  Raises SourceError, BackupError, OSError."""
    log = PlainLog()
    storage = storage_of(given)
    cluster_of(storage)  # a wrong place is refused before anything is asked
    source = ClusterClient(endpoints_in(given.source), access_of(given))
    cluster = _cluster_id(source, log)
    with owned(storage, cluster):
        troubles = Troubles(log, "backup")
        recorder = Recorder(source, cluster, storage, revisions_of, troubles)
        _stop_on_signals(recorder)
        with _thinned(storage, given, troubles):
            recorder.run(Status(recorder, log).tell)
    log.info(f"ended; everything until {shown(recorder.safe_until)} is in {storage}")
    return 0


@contextmanager
def _thinned(storage: Storage, given: argparse.Namespace, troubles: Troubles) -> Iterator[None]:
    """Have what is older than --keep removed meanwhile."""
    keep = parse_duration(given.keep) if given.keep else 0
    maker, leeway = BaseMaker(given.archive), keep // LEEWAY
    thinning = Supervised(
        "the removal of what is old",
        lambda: thin_out(storage, now() - keep, leeway, maker),
        troubles,
        every=min(leeway / 2000, THIN_SECONDS),
        on_failure=lambda _: THIN_SECONDS / 60,
    )
    if keep:
        thinning.start()
    try:
        yield
    finally:
        thinning.stop()
        maker.stop()


def _cluster_id(source: ClusterClient, log: PlainLog) -> int:
    """Return the source's id, once it answers.  Raises SourceError."""
    while True:
        try:
            return int(source.range(rpc.RangeRequest(key=b"\0", count_only=True)).header.cluster_id)
        except SourceLost as problem:
            log.warn("the cluster does not answer yet", problem=problem)
        except grpc.RpcError as refusal:
            advice = f": {LOGIN_ADVICE}" if refusal.code() is grpc.StatusCode.PERMISSION_DENIED else ""
            raise SourceError(f"{source.endpoint} refuses to be read: {details(refusal)}{advice}") from None


def _stop_on_signals(recorder: Recorder) -> None:
    """End in order at the first signal, and at once at the second."""

    def stop(number: int, _: FrameType | None) -> None:
        signal.signal(number, signal.SIG_DFL)
        recorder.stopped.set()

    for number in ENDING:
        if signal.getsignal(number) is not signal.SIG_IGN:  # as under nohup
            signal.signal(number, stop)


class PlainLog:
    """Writes lines for people to standard error, over the status line where there is one."""

    def info(self, text: str, /, **fields: Any) -> None:
        said = ", ".join(f"{name.replace('_', ' ')}: {_plain(value)}" for name, value in fields.items())
        clear = "\r\033[K" if sys.stderr.isatty() else ""
        print(f"{clear}{shown(now())}  {text}{f' ({said})' if said else ''}", file=sys.stderr, flush=True)

    warn = error = info


class Status:
    """Says how far the archive is: on a terminal each second, else now and then."""

    def __init__(self, recorder: Recorder, log: PlainLog) -> None:
        self.recorder = recorder
        self.log = log
        self._due = 0.0
        self._had_base = False

    def tell(self) -> None:
        if sys.stderr.isatty():
            print(f"\r\033[K{self._line()}", end="", file=sys.stderr, flush=True)
        elif time.monotonic() >= self._due or self._had_base != self.recorder.session.has_base:
            self.log.info(self._line())
            self._due = time.monotonic() + QUIET_SECONDS
        self._had_base = self.recorder.session.has_base

    def _line(self) -> str:
        recorder = self.recorder
        revision = recorder.session.draft.last
        if not recorder.session.has_base:
            done = human_bytes(recorder.session.progress.done)
            return f"reading a first snapshot, {done} so far; changes are recorded since revision {revision}"
        gaps = f"{recorder.gaps or 'no'} gap{'' if recorder.gaps == 1 else 's'}"
        written = human_bytes(recorder.writer.bytes)
        return f"safe until {shown(recorder.safe_until)}, revision {revision}, {written} written, {gaps}"


def _plain(value: object) -> str:
    return sentence(value) if isinstance(value, BaseException) else str(value)
