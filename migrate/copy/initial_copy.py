"""Copy the source's data at one revision into the data directory.

Copying has three steps: download the data, build a new directory from the data, and move that directory into place.
After an interruption, the finished steps are not repeated. The new directory replaces all older data of the mirror, so
keys that the source has deleted disappear from the mirror too.
"""

from __future__ import annotations

import os
import shutil
import time
from collections.abc import Callable

import grpc
from pyetcd.durable_files import sync_directory
from pyetcd.remote_cluster.client import ClusterClient, details, is_retryable
from pyetcd.remote_cluster.errors import SourceLost
from pyetcd.remote_cluster.leases import describe_leases, granted_seconds
from pyetcd.remote_cluster.progress_meter import Progress
from pyetcd.remote_cluster.snapshot import NoSnapshot, download

from ..errors import MigrateError
from ..journal import VERIFIED, Journal
from ..mirror_interface import Builder
from ..states import PRIMARY_STATES
from .range_copy import Pages, require_complete_listing

PAGES = "pages.sqlite"


def copy(journal: Journal, source: ClusterClient, builder: Builder, progress: Progress, method: str) -> None:
    """Copy the source cluster's data into a staging directory. Call ``install_copy`` afterward to use that data.

    ``method`` is ``snapshot``, ``range`` or ``auto``. The ``auto`` method uses a snapshot, or Range requests if the
    source has no Snapshot RPC.

    Raises:
        SourceLost: If the source is unavailable.
        NoSnapshot: If ``method`` is ``snapshot`` and the source has no Snapshot RPC.
        MigrateError: If the source rejects a request, or if the snapshot is corrupt.
    """
    journal.note(next_ready=None)
    shutil.rmtree(journal.folder / "next", ignore_errors=True)
    if method == "range":
        _copy_pages(journal, source, builder, progress)
    else:
        try:
            _copy_snapshot(journal, source, builder, progress)
        except NoSnapshot:
            if method != "auto":
                raise
            _copy_pages(journal, source, builder, progress)
            journal.note(is_etcd=False)
    if source.is_kine:
        journal.note(is_etcd=False, is_kine=True)
    source.identity.check_still_same()  # check that all of the data came from the source
    journal.note(next_ready=True, endpoint=source.endpoint, **source.identity.record())
    for leftover in (journal.folder / "base.db", journal.folder / PAGES):
        leftover.unlink(missing_ok=True)


def _copy_snapshot(journal: Journal, source: ClusterClient, builder: Builder, progress: Progress) -> None:
    snapshot = journal.folder / "base.db"
    if not snapshot.exists():
        progress.begin("downloading")
        download(source, snapshot, progress)
    progress.begin("loading")
    source.identity.learn(builder.from_snapshot(snapshot, journal.folder / "next"))
    journal.note(base="snapshot")


def _copy_pages(journal: Journal, source: ClusterClient, builder: Builder, progress: Progress) -> None:
    pages = Pages(journal.folder / PAGES)
    try:
        progress.begin("reading")
        require_complete_listing(source)
        pages.read(source, progress)
        progress.begin("loading")
        if source.is_kine:  # kine cannot list leases
            leases = {each.ID: each.grantedTTL for each in describe_leases(source, pages.lease_ids())}
        else:
            leases = granted_seconds(source)
        source.identity.learn(builder.from_keys(pages.rows, pages.revision, leases, journal.folder / "next"))
    except grpc.RpcError as error:
        if is_retryable(error):
            raise SourceLost(details(error)) from None
        raise MigrateError(f"cannot read the keys of the source: {details(error)}") from None
    finally:
        pages.close()
    journal.note(base="range")


def install_copy(journal: Journal) -> None:
    """Replace the member's data with the new copy. If a call is interrupted, the next call finishes the replacement."""
    if not journal.get("next_ready") or journal.state in PRIMARY_STATES:  # no copy has this member's own writes
        return
    fresh, old = journal.folder / "next" / "member", journal.folder / "old"
    member = journal.data_dir / "member"
    if fresh.exists():
        if member.exists():
            shutil.rmtree(old, ignore_errors=True)
            os.replace(member, old)
        (journal.folder / VERIFIED).unlink(missing_ok=True)  # that verification was for the old data
        os.replace(fresh, member)
        sync_directory(journal.data_dir)
    journal.note(next_ready=None, moved_in=True)
    shutil.rmtree(old, ignore_errors=True)
    shutil.rmtree(journal.folder / "next", ignore_errors=True)


def discard_copy(journal: Journal) -> None:
    """Delete all copied data that has not yet been installed as the member's data."""
    for file in (journal.folder / "base.db", journal.folder / PAGES):
        file.unlink(missing_ok=True)
    shutil.rmtree(journal.folder / "next", ignore_errors=True)


def retry_while_unreachable(attempt: Callable[[], None], patience: float, report: Callable[[str], object]) -> None:
    """Call the function ``attempt``, and retry once per second while it raises SourceLost.

    Before each retry, pass the error message to ``report``. After ``patience`` seconds, let SourceLost propagate.
    """
    deadline = time.monotonic() + patience
    while True:
        try:
            attempt()
            return
        except SourceLost as error:
            if time.monotonic() > deadline:
                raise
            report(str(error))
            time.sleep(1.0)
