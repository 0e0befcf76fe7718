"""Repairs and checks the voters of a restarting member, before Raft starts."""

from __future__ import annotations

from collections.abc import Sequence

from pyetcd.consensus.raft.wal_records import Entry
from pyetcd.errors import ConfigError
from pyetcd.operations.config.config import Config
from pyetcd.operations.logs.logger import Logger
from pyetcd.server.datadir import membership_repair as repairs
from pyetcd.server.datadir.force_new_cluster import membership_after
from pyetcd.server.datadir.origin import UNCONFIRMED, DirectoryOrigin, import_status, read_origin
from pyetcd.server.datadir.raft_members import format_ids, stored_membership
from pyetcd.server.voters.disagreement import describe_dispute, disputed_learners
from pyetcd.state.mvcc.backend import Backend
from pyetcd.storage.data_directory import DataDirectory
from pyetcd.storage.file_ops import FileOps
from pyetcd.storage.rocksdb_backend import RocksBackend


def repair_import(config: Config, log: Logger, directory: DataDirectory, backend: RocksBackend, files: FileOps) -> bool:
    """Repair an earlier version's import if possible. Return whether a quorum must still confirm the member's data."""
    try:
        repair = repairs.find_repair(config.data_dir, config.wal_dir, directory.member, directory.wal, backend)
    except repairs.NotChecked as error:
        log.info("the imported member list was not checked", reason=str(error))
    else:
        before = format_ids(stored_membership(backend).conf_state().voters)
        repairs.apply_repair(repair, directory.member, backend, files)
        if repair.is_needed:
            voters = format_ids(repair.membership.conf_state().voters)
            log.warn("repaired the member list from etcd's original files", voters=voters, previous_voters=before)
    return import_status(directory.member) == UNCONFIRMED


def check_voters(
    config: Config, log: Logger, member: str, backend: Backend, ids: tuple[int, int], entries: Sequence[Entry]
) -> None:
    """Raise ConfigError if the member would count a minority as a quorum.

    ``member`` is its directory, ``ids`` are its member ID and cluster ID, and ``entries`` are not applied yet.
    """
    (own_id, cluster_id), stored = ids, stored_membership(backend)
    latest = membership_after(stored.members, stored.removed, entries)
    voters, lost = latest.conf_state().voters, repairs.lost_voters(member, backend, latest)
    if (
        not lost
        and voters == (own_id,)
        and latest.conf_state().learners
        and read_origin(member) is DirectoryOrigin.OLD_IMPORT
    ):
        from pyetcd.server.joining.existing_cluster import fetch_member_lists

        others = [each for each in latest.sorted() if each.id != own_id]
        if lost := disputed_learners(latest, fetch_member_lists(config, others, cluster_id)):
            repairs.record_dispute(member, lost)
    if own_id in voters and repairs.has_smaller_quorum(voters, {*voters, *lost}):
        raise ConfigError(describe_dispute(lost))
    if lost:
        log.error(describe_dispute(lost))
