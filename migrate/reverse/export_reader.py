"""Read the source cluster of an export, and select the range of keys to export."""

from __future__ import annotations

from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.pb.varint import without_header
from pyetcd.remote_cluster.client import RANGE, ClusterClient
from pyetcd.remote_cluster.leases import granted_ttls

from ..compare.diff import format_key
from ..errors import MigrateError
from ..state_file import StateFile


class RemoteSource:
    """Implements ``ReplicationSource`` for a remote cluster, so that an export can read it like a local member."""

    def __init__(self, source: ClusterClient) -> None:
        self.source = source

    @property
    def revision(self) -> int:
        return self.source.revision()

    def range(self, request: rpc.RangeRequest) -> bytes:
        return without_header(self.source.call(RANGE, request, bytes, timeout=30.0))

    def leases(self) -> dict[int, int]:
        return granted_ttls(self.source)


def prefix_range(prefix: bytes) -> tuple[bytes, bytes]:
    """Return the key and the range end that select all keys with this prefix. An empty prefix selects all keys."""
    stem = prefix.rstrip(b"\xff")
    return prefix or b"\0", stem[:-1] + bytes([stem[-1] + 1]) if stem else b"\0"


def check_same_prefix(state_file: StateFile, prefix: bytes) -> None:
    """Raise MigrateError if the user resumes an export with a different key prefix.

    The saved progress of an export is valid only for the original prefix.
    """
    saved = bytes.fromhex(state_file.get("prefix_hex", ""))
    if "position" in state_file.as_dict() and saved != prefix:
        original = f"--prefix {format_key(saved)}" if saved else "no --prefix"
        raise MigrateError(
            f"cannot change the key prefix of the export in {state_file.data_dir}, which was started with {original}. "
            "To resume that export, repeat the original command. To start a new export, choose another --data-dir"
        )
