"""Helpers for tests of the Raft extension, which check that the extension is installed and build raftpb messages."""

# ruff: noqa: E402
from __future__ import annotations

from typing import Any

from pyetcd.pb import raft_pb2 as raftpb
from tests.upstream_tools import require_raft_extension

require_raft_extension()

from pyetcd.consensus.raft.cluster_engine import ClusterEngine
from pyetcd.consensus.raft.raftcore import Core

__all__ = ["ClusterEngine", "Core", "entry", "message", "raftpb", "snapshot"]


def entry(term: int, index: int, data: bytes = b"", type: raftpb.EntryType = raftpb.EntryNormal) -> raftpb.Entry:
    return raftpb.Entry(Term=term, Index=index, Data=data, Type=type)


def message(type: raftpb.MessageType, sender: int = 2, to: int = 1, **fields: Any) -> bytes:
    """Return an encoded raftpb.Message. ``sender`` sets the field ``from``, whose name is a Python keyword."""
    fields["from"] = sender
    return raftpb.Message(type=type, to=to, **fields).SerializeToString()


def snapshot(term: int, index: int, voters: tuple[int, ...], **others: Any) -> raftpb.Snapshot:
    members = raftpb.ConfState(voters=voters, **others)
    return raftpb.Snapshot(metadata=raftpb.SnapshotMetadata(conf_state=members, index=index, term=term))
