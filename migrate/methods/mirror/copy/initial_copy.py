"""Copy the source cluster's data, as of a single revision, into the new pyetcd server's data directory.

Copying has three steps: download the data, build a new directory from the data, and move that directory into place.
After an interruption, the finished steps are not repeated. The new directory completely replaces any earlier copy, so
keys that were deleted in the source cluster also disappear from the pyetcd server.
"""

from __future__ import annotations

import os
import shutil
import time
from collections.abc import Callable

import grpc
from pyetcd.base.durable_files import sync_directory
from pyetcd.remote_cluster.client import ClusterClient, error_message, is_retryable
from pyetcd.remote_cluster.errors import ClusterUnavailable
from pyetcd.remote_cluster.leases import describe_leases, granted_ttls
from pyetcd.remote_cluster.progress_meter import Progress
from pyetcd.remote_cluster.snapshot import SnapshotUnsupported, download_snapshot

from ....errors import MigrateError
from ....mirror_interface import DataDirBuilder
from ....source.range_copy import RangeCopy, require_complete_listing
from ....state.state_file import VERIFY_JSON, StateFile
from ....state.states import PRIMARY_STATES

PAGES_FILE = "pages.sqlite"


def copy_to_staging(
    state_file: StateFile, source: ClusterClient, builder: DataDirBuilder, progress: Progress, method: str
) -> None:
    """Copy the source cluster's data into a staging directory. Call ``install_copy`` afterward to use that data.

    ``method`` is ``snapshot``, ``range`` or ``auto``. The ``auto`` method uses a snapshot, or Range requests if the
    source has no Snapshot RPC.

    Raises:
        ClusterUnavailable: If the source is unavailable.
        SnapshotUnsupported: If ``method`` is ``snapshot`` and the source has no Snapshot RPC.
        MigrateError: If the source rejects a request, or if the snapshot is corrupt.
    """
    state_file.save(next_ready=None)
    shutil.rmtree(state_file.state_dir / "next", ignore_errors=True)
    if method == "range":
        _copy_pages(state_file, source, builder, progress)
    else:
        try:
            _copy_snapshot(state_file, source, builder, progress)
        except SnapshotUnsupported:
            if method != "auto":
                raise
            _copy_pages(state_file, source, builder, progress)
            state_file.save(is_etcd=False)
    if source.is_kine:
        state_file.save(is_etcd=False, is_kine=True)
    source.identity.check_still_same()  # check that all of the data came from the source
    state_file.save(next_ready=True, endpoint=source.endpoint, **source.identity.as_dict())
    for leftover in (state_file.state_dir / "base.db", state_file.state_dir / PAGES_FILE):
        leftover.unlink(missing_ok=True)


def _copy_snapshot(state_file: StateFile, source: ClusterClient, builder: DataDirBuilder, progress: Progress) -> None:
    snapshot = state_file.state_dir / "base.db"
    if not snapshot.exists():
        progress.begin_phase("downloading")
        download_snapshot(source, snapshot, progress)
    progress.begin_phase("loading")
    source.identity.record_changes(builder.from_snapshot(snapshot, state_file.state_dir / "next"))
    state_file.save(base="snapshot")


def _copy_pages(state_file: StateFile, source: ClusterClient, builder: DataDirBuilder, progress: Progress) -> None:
    pages = RangeCopy(state_file.state_dir / PAGES_FILE)
    try:
        progress.begin_phase("reading")
        require_complete_listing(source)
        pages.read(source, progress)
        progress.begin_phase("loading")
        if source.is_kine:  # kine cannot list leases
            leases = {each.ID: each.grantedTTL for each in describe_leases(source, pages.lease_ids())}
        else:
            leases = granted_ttls(source)
        source.identity.record_changes(
            builder.from_keys(pages.rows, pages.revision, leases, state_file.state_dir / "next")
        )
    except grpc.RpcError as error:
        if is_retryable(error):
            raise ClusterUnavailable(error_message(error)) from None
        raise MigrateError(f"cannot read the keys of the source: {error_message(error)}") from None
    finally:
        pages.close()
    state_file.save(base="range")


def install_copy(state_file: StateFile) -> None:
    """Replace the member's data with the latest copy of the source cluster's data.

    If this function is interrupted, calling it again finishes the replacement.
    """
    if not state_file.get("next_ready") or state_file.state in PRIMARY_STATES:  # no copy has this member's own writes
        return
    fresh, old = state_file.state_dir / "next" / "member", state_file.state_dir / "old"
    member = state_file.data_dir / "member"
    if fresh.exists():
        if member.exists():
            shutil.rmtree(old, ignore_errors=True)
            os.replace(member, old)
        (state_file.state_dir / VERIFY_JSON).unlink(missing_ok=True)  # that verification was for the old data
        os.replace(fresh, member)
        sync_directory(state_file.data_dir)
    state_file.save(next_ready=None, moved_in=True)
    shutil.rmtree(old, ignore_errors=True)
    shutil.rmtree(state_file.state_dir / "next", ignore_errors=True)


def discard_copy(state_file: StateFile) -> None:
    """Delete all copied data that has not yet been installed as the member's data."""
    for file in (state_file.state_dir / "base.db", state_file.state_dir / PAGES_FILE):
        file.unlink(missing_ok=True)
    shutil.rmtree(state_file.state_dir / "next", ignore_errors=True)


def retry_while_unreachable(attempt: Callable[[], None], timeout: float, report: Callable[[str], object]) -> None:
    """Call the function ``attempt``, and retry once per second while it raises ClusterUnavailable.

    Before each retry, pass the error message to ``report``. After ``timeout`` seconds, let ClusterUnavailable
    propagate.
    """
    deadline = time.monotonic() + timeout
    while True:
        try:
            attempt()
            return
        except ClusterUnavailable as error:
            if time.monotonic() > deadline:
                raise
            report(str(error))
            time.sleep(1.0)
