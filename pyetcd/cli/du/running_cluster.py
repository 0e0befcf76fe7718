"""Measures a snapshot of a running cluster. Only a snapshot has the sizes of all old revisions and free pages."""

from __future__ import annotations

import errno
import shutil
import tempfile
from argparse import Namespace
from collections.abc import Iterator
from contextlib import closing, suppress
from functools import partial
from typing import IO

import grpc

from pyetcd.cli.du.database import CannotMeasure, Cluster, Database, measure_file
from pyetcd.command_line.terminal import ProgressLine
from pyetcd.go_compat.sizes import human_bytes
from pyetcd.migrate.preflight.facts import reported_quota
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.client import AUTH_ADVICE, ClusterClient, error_message
from pyetcd.remote_cluster.connection_flags import access_from_args, split_endpoints
from pyetcd.remote_cluster.endpoint_selection import connect
from pyetcd.remote_cluster.errors import ClusterError
from pyetcd.remote_cluster.progress_meter import Progress
from pyetcd.remote_cluster.snapshot import stream_snapshot
from pyetcd.storage.bbolt.reader import CorruptBboltFile

CONNECT_SECONDS = 1.0
SPARE_BYTES = 128 << 20
"""The download leaves this much free. The member may share the disk, and exits if it cannot allocate a WAL segment."""
MEMBER_LIST = "/etcdserverpb.Cluster/MemberList"


def read_cluster(args: Namespace, progress: ProgressLine) -> Database:
    """Raises CannotMeasure, ClusterError or OSError."""
    endpoints = split_endpoints(args.source)
    with closing(ClusterClient(endpoints, access_from_args(args))) as client:
        try:
            return _read(client, endpoints, progress)
        except (grpc.RpcError, ClusterError) as error:
            problem = f"{client.url}: {error_message(error)}" if isinstance(error, grpc.RpcError) else str(error)
            advice = f"; {AUTH_ADVICE}" if problem.endswith("etcdserver: permission denied") else ""
            raise ClusterError(problem + advice) from None
        except CorruptBboltFile as error:
            raise CannotMeasure(
                f"the snapshot of {client.url} is corrupt ({error}). Pass the URL of another member"
            ) from None


def _read(client: ClusterClient, endpoints: list[str], progress: ProgressLine) -> Database:
    connect(client, CONNECT_SECONDS, without_quorum=True)
    members = client.call(MEMBER_LIST, rpc.MemberListRequest(), rpc.MemberListResponse.FromString).members
    with tempfile.TemporaryFile() as file:  # It has no name, so it also disappears after SIGKILL.
        meter = Progress()
        stream_snapshot(client, partial(_download, file, meter, progress), meter)
        status = client.status()
        database = measure_file(f"/dev/fd/{file.fileno()}", client.url, progress)
    # etcd sends its file with the free pages. pyetcd builds a compact file, so only its status has the real size.
    if database.size == database.in_use and status.dbSize >= status.dbSizeInUse >= database.usage.total.bytes:
        database.size, database.in_use = status.dbSize, status.dbSizeInUse
    quota = reported_quota(status, partial(client.http_get, "/metrics")) or 0
    has_other_members = len(members) > len(client.endpoints)
    database.cluster = Cluster(endpoints, client.access.user, quota if quota > 0 else None, has_other_members)
    return database


def _download(file: IO[bytes], meter: Progress, progress: ProgressLine, chunks: Iterator[bytes]) -> None:
    directory = tempfile.gettempdir()
    file.seek(0)
    file.truncate()
    meter.begin_phase("")
    free = shutil.disk_usage(directory).free
    try:
        for chunk in chunks:
            if meter.total + min(meter.total, SPARE_BYTES) > free:
                raise OSError(errno.ENOSPC, "")
            file.write(chunk)
            progress.show(f"Downloaded {human_bytes(meter.done)} of {human_bytes(meter.total)}")
        file.flush()
    except OSError as error:
        if error.errno not in (errno.ENOSPC, errno.EDQUOT, errno.EFBIG):
            raise
        with suppress(OSError):  # Closing the file would try to write the buffer again.
            file.close()
        raise CannotMeasure(
            f"not enough space in {directory} for a snapshot of {human_bytes(meter.total)} and a margin; "
            f"{human_bytes(free)} were free. Set TMPDIR to a directory on a larger file system"
        ) from None
