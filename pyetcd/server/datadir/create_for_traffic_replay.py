"""Creates the data directory on which ``pyetcd compat replay`` starts the server under test.

The directory has etcd's layout, so that etcd and pyetcd can both start on it. The Raft state is that of a new
single-node cluster that has applied its first log entry. The keys, leases, users and roles come from a snapshot. The
database records no cluster version or storage version, so an older release of etcd also accepts it.

``pyetcd compat replay`` runs this module as a subprocess, to avoid importing the server package. The subprocess reads
its settings (a ReplayDirectory) as JSON from standard input, and prints the result of create() as JSON.
"""

from __future__ import annotations

import json
import os
import sys
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import NamedTuple

import bcrypt

from pyetcd.consensus.raft.conf_change import bootstrap_entries
from pyetcd.consensus.raft.wal_records import HardState
from pyetcd.errors import DiskFailure, sentence
from pyetcd.member.applier import CONF_STATE, CONSISTENT_INDEX, TERM
from pyetcd.pb import auth_pb2, lease_pb2, metadata_pb2
from pyetcd.server.datadir.etcd_directory import etcd_database_path
from pyetcd.server.datadir.offline_wal import OfflineWal
from pyetcd.server.datadir.restore import FIRST_INDEX, FIRST_TERM
from pyetcd.state.auth.records import ENABLED_KEY
from pyetcd.state.cluster.membership import MemberInfo
from pyetcd.state.mvcc.backend import Bucket
from pyetcd.state.mvcc.compaction import FINISHED, SCHEDULED
from pyetcd.storage.bbolt.page import Row
from pyetcd.storage.bbolt.reader import BboltReader, CorruptBboltFile
from pyetcd.storage.bbolt.snapshot_file import DIGEST_BYTES, check_digest, has_digest, write_snapshot
from pyetcd.storage.file_ops import FileOps
from pyetcd.storage.wal import create_wal
from pyetcd.storage.wal_reader import read_wal

MEMBER_ID = 1
LOWEST_BCRYPT_COST = 4
RAFT_ROWS = {
    CONSISTENT_INDEX: FIRST_INDEX.to_bytes(8, "big"),
    TERM: FIRST_TERM.to_bytes(8, "big"),
    CONF_STATE: json.dumps({"voters": [MEMBER_ID], "auto_leave": False}).encode(),
}


class ReplayDirectory(NamedTuple):
    """The settings of the data directory on which ``pyetcd compat replay`` starts the server under test.

    Attributes:
        password: The new password of every user.
        extra_ttl: The seconds to add to the TTL of each lease, so that no lease expires during the replay. A lease
            whose TTL is already at least this long is not changed.
    """

    snapshot: str
    data_dir: str
    cluster_id: int
    name: str
    peer_url: str
    password: str
    extra_ttl: int

    @property
    def member(self) -> bytes:
        """The JSON record that describes the only member of the new cluster."""
        return MemberInfo(MEMBER_ID, (self.peer_url,), self.name).to_json()


def create(settings: ReplayDirectory) -> dict[str, object]:
    """Create the data directory from the snapshot.

    Return a dictionary with the snapshot's revision, its compact revision, whether authentication is enabled, and the
    ID and TTL of each lease.

    Raises:
        CorruptBboltFile: If the snapshot is truncated or corrupt.
        DiskFailure: If the WAL cannot be written.
        OSError: If the data directory already exists, or another file operation fails.
    """
    if not has_digest(settings.snapshot):
        raise CorruptBboltFile(f"{settings.snapshot}: the snapshot is truncated")
    check_digest(settings.snapshot)
    database = Path(etcd_database_path(settings.data_dir))
    Path(settings.data_dir).mkdir(mode=0o700)
    database.parent.mkdir(mode=0o700, parents=True)
    hashed = bcrypt.hashpw(settings.password.encode(), bcrypt.gensalt(LOWEST_BCRYPT_COST, b"2a"))
    with BboltReader(settings.snapshot) as reader:
        write_snapshot(database, partial(_rows, reader, settings, hashed))
        state = _state(reader)
    os.truncate(database, database.stat().st_size - DIGEST_BYTES)
    _write_wal(settings)
    return state


def _rows(reader: BboltReader, settings: ReplayDirectory, hashed_password: bytes, bucket: str) -> Iterator[Row]:
    """Yield the rows of one bucket of the snapshot, adapted for the new database.

    The snapshot's members are replaced with the new member, and its alarms and cluster version are omitted. Lease TTLs
    are extended, and every user's password becomes ``hashed_password``.
    """
    if bucket in (Bucket.KEY, Bucket.AUTH, Bucket.AUTH_ROLES):
        yield from reader.rows(bucket)
    elif bucket == Bucket.META:
        yield from sorted(
            [*RAFT_ROWS.items(), *(row for row in reader.rows(bucket) if row[0] in (FINISHED, SCHEDULED))]
        )
    elif bucket == Bucket.MEMBERS:
        yield b"%x" % MEMBER_ID, settings.member
    elif bucket == Bucket.LEASE:
        for key, body in reader.rows(bucket):
            lease = lease_pb2.Lease.FromString(body)
            ttl = lease.TTL + settings.extra_ttl if settings.extra_ttl > lease.TTL else lease.TTL
            yield key, lease_pb2.Lease(ID=lease.ID, TTL=ttl).SerializeToString()
    elif bucket == Bucket.AUTH_USERS:
        for name, body in reader.rows(bucket):
            user = auth_pb2.User.FromString(body)
            user.password, user.options.no_password = hashed_password, False
            yield name, user.SerializeToString()


def _state(reader: BboltReader) -> dict[str, object]:
    meta = dict(reader.rows(Bucket.META))
    compacted = max(_main_revision(meta.get(name, b"")) for name in (FINISHED, SCHEDULED))
    last_key, _ = next(reader.rows(Bucket.KEY, backwards=True), (b"", b""))
    leases = (lease_pb2.Lease.FromString(body) for _, body in reader.rows(Bucket.LEASE))
    return {
        "revision": max(1, compacted, _main_revision(last_key)),
        "compacted": compacted,
        "has_auth": dict(reader.rows(Bucket.AUTH)).get(ENABLED_KEY) == b"\x01",
        "leases": [(lease.ID, lease.TTL) for lease in leases],
    }


def _main_revision(key: bytes) -> int:
    return int.from_bytes(key[:8], "big")


def _write_wal(settings: ReplayDirectory) -> None:
    """Write a WAL with a single entry, which is the membership change that adds the cluster's only member."""
    directory, files = os.path.join(settings.data_dir, "member", "wal"), FileOps()
    identity = metadata_pb2.Metadata(NodeID=MEMBER_ID, ClusterID=settings.cluster_id)
    create_wal(directory, identity.SerializeToString(), files)
    wal = OfflineWal(read_wal(directory), files)
    try:
        wal.append(bootstrap_entries([(MEMBER_ID, settings.member)]), HardState(FIRST_TERM, 0, FIRST_INDEX))
    finally:
        wal.close()


if __name__ == "__main__":
    try:
        json.dump(create(ReplayDirectory(**json.load(sys.stdin))), sys.stdout)
    except (CorruptBboltFile, DiskFailure, OSError) as problem:
        sys.exit(sentence(problem))
