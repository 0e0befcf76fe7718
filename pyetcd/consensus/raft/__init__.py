"""Raft's record types and their encoding, the ``Ready`` work batch, and the engine for a single-node cluster.

The engine for multi-node clusters is :mod:`pyetcd.consensus.raft.cluster_engine`. It is available only if the Raft
extension has been built.

This package uses no clock, disk, network or thread. An engine receives events such as a proposal, a completed write or
a tick. It returns :class:`~pyetcd.consensus.raft.ready.Ready` values that specify what to write, apply and send, and in
which order.
"""

from pyetcd.consensus.raft.conf_change import bootstrap_entries, decode_conf_change, encode_conf_change
from pyetcd.consensus.raft.engine import Engine, Role
from pyetcd.consensus.raft.ready import ReadState, Ready
from pyetcd.consensus.raft.single_node_engine import SingleNodeEngine
from pyetcd.consensus.raft.wal_records import ConfState, Entry, EntryType, HardState

__all__ = [
    "ConfState",
    "Engine",
    "Entry",
    "EntryType",
    "HardState",
    "ReadState",
    "Ready",
    "Role",
    "SingleNodeEngine",
    "bootstrap_entries",
    "decode_conf_change",
    "encode_conf_change",
]
