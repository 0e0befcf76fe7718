"""Keeps an imported member's voters although a leader that has not been repaired yet sends a snapshot."""

from __future__ import annotations

from pyetcd.errors import ConfigError
from pyetcd.pb import raft_pb2 as raft
from pyetcd.server.datadir.membership_repair import read_former_members
from pyetcd.server.datadir.raft_members import format_ids


def with_repaired_voters(encoded: bytes, voters: set[int], directory: str) -> bytes:
    """Return a snapshot's raftpb.Message in which none of ``voters`` is a learner. Raft never demotes a voter.

    Raises ConfigError if the snapshot has the members of a former cluster, because it then lacks the true ones.
    """
    message = raft.Message.FromString(encoded)
    state = message.snapshot.metadata.conf_state
    if returned := read_former_members(directory).intersection(state.voters):
        raise ConfigError(f"it lists the former members {format_ids(returned)} as voters. Upgrade its sender")
    if not (demoted := voters.intersection(state.learners)):
        return encoded
    state.voters[:] = sorted({*state.voters, *demoted})
    state.learners[:] = sorted(set(state.learners) - demoted)
    return message.SerializeToString()
