"""The command-line options of a move, and the server code that a move needs."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from pyetcd.pb.mirror_pb2 import MirroredAuth
from pyetcd.remote_cluster.client import AccessSettings

from ...state.options import MigrationOptions


@dataclass(frozen=True, slots=True, kw_only=True)
class MoveOptions(MigrationOptions):
    """``client_urls`` has the URLs of the target."""

    target_access: AccessSettings
    seed: Path | None = None
    prefix: bytes = b""
    accept_renumbering: bool = False
    accept_auth_differences: bool = False
    allow_shared_compaction: bool = False


class SnapshotReader(Protocol):
    def read_auth(self, snapshot: Path) -> MirroredAuth: ...

    def read_contents(self, snapshot: Path) -> tuple[int, dict[bytes, int], dict[int, int]]:
        """Return the revision, the mod revisions of the most recently written keys, and each lease's TTL."""
