"""Background maintenance of an archive: merging small files, adding snapshots and indexes, and applying retention."""

from __future__ import annotations

from pyetcd.remote_cluster.supervised_thread import SupervisedThread

from ..key_index import RowReader
from ..storage.storage import Storage
from ..time_format import monotonic_now, now
from .indexing import add_indexes
from .merge_change_files import merge_small_files
from .recorder import WRITE_TASK, Recorder
from .retention import BuildBase, add_base, apply_retention
from .retention_cutoff import RetentionCutoff

INTERVAL_SECONDS = 100.0
SLACK_DIVISOR = 10
"""Data is kept up to a tenth longer than the retention period, so that new snapshots are not needed constantly."""
SETTLED_MILLISECONDS = 60_000
"""The time after which a change to users or roles has certainly been detected."""


def create_maintenance_thread(
    storage: Storage, retention: int, build_base: BuildBase, read_rows: RowReader, recorder: Recorder
) -> SupervisedThread:
    """Return an unstarted thread that merges small files, adds snapshots and indexes, and deletes expired data.

    ``retention`` is the retention period in milliseconds, or 0 to keep everything. ``build_base`` is a function that
    builds a snapshot file, and ``read_rows`` is a function that reads the changes in a snapshot file.
    """
    leeway, cutoff, errors = retention // SLACK_DIVISOR, RetentionCutoff(retention), recorder.errors

    def delete_old_data() -> None:
        oldest = cutoff.at(now(), monotonic_now())
        apply_retention(
            storage,
            oldest,
            0 if errors.stall_reason(WRITE_TASK) else leeway,  # If writes fail, the disk may be full.
            build_base,
            manifest_updater=recorder.manifest_updater,
            pause_writes=recorder.writer.lock,
            current_time=max(now(), oldest + retention) + SETTLED_MILLISECONDS,
        )

    def one_round() -> None:
        errors.attempt("merging small change files", lambda: merge_small_files(storage))
        errors.attempt(
            "building a new base snapshot",
            lambda: add_base(storage, now() - SETTLED_MILLISECONDS, recorder.session.archived_auth, build_base),
        )
        if retention:
            errors.attempt("deleting data older than the retention period", delete_old_data)
        errors.attempt("indexing the archive", lambda: add_indexes(storage, read_rows))

    return SupervisedThread(
        "archive maintenance", one_round, errors, interval=min(leeway / 2000 or INTERVAL_SECONDS, INTERVAL_SECONDS)
    )
