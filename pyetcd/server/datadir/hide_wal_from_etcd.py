"""Hides the original WAL from etcd after a member of a multi-node cluster has been imported.

After the import, pyetcd votes and acknowledges writes as this member. If etcd started on the old WAL, etcd would not
know about those votes and writes, and the cluster could lose data. With the WAL hidden, etcd can start only as a new
member, which the cluster rejects.
"""

from __future__ import annotations

import os

from pyetcd.base.installation import raft_extension_advice
from pyetcd.consensus.raft.rust_extension_check import StaleExtension, check_extension
from pyetcd.server.datadir.etcd_directory import UnusableDirectory
from pyetcd.storage.file_ops import FileOps
from pyetcd.storage.wal_reader import list_segments

HIDDEN_DIRECTORY = "before-pyetcd"


def require_raft_extension(data_dir: str) -> None:
    """Raise UnusableDirectory if the Raft extension, which a multi-node cluster requires, is missing or out of date."""
    try:
        check_extension()
    except StaleExtension as error:
        raise UnusableDirectory(f"cannot import {data_dir}: {error}. The directory was not modified") from None
    except ImportError:
        raise UnusableDirectory(
            f"cannot import {data_dir}: the member belongs to a multi-node cluster, and "
            f"pyetcd's Raft extension is not installed. {raft_extension_advice()}, or "
            "pass --force-new-cluster to start a single-node cluster. The directory was not modified"
        ) from None


def find_segment_directory(wal: str) -> str:
    """Return the directory that contains the segment files of etcd's WAL.

    The result is ``wal`` itself, or the subdirectory to which ``hide_wal`` has moved the files.
    """
    directory = os.path.join(wal, HIDDEN_DIRECTORY)
    return directory if not list_segments(wal) and os.path.isdir(directory) else wal


def hide_wal(wal: str, files: FileOps) -> None:
    """Move all segments in ``wal`` to a subdirectory in which etcd does not find them. No file is overwritten."""
    directory = os.path.join(wal, HIDDEN_DIRECTORY)
    targets = {each.path: os.path.join(directory, os.path.basename(each.path)) for each in list_segments(wal)}
    waiting = {path: target for path, target in targets.items() if not os.path.exists(target)}
    if not waiting:
        return
    os.makedirs(directory, 0o700, exist_ok=True)
    for path, target in waiting.items():
        files.rename(path, target)
    files.sync_directory(directory)
    files.sync_directory(wal)
