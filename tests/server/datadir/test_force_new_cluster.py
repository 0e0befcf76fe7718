"""--force-new-cluster writes only membership changes that can be applied."""

import pytest

from pyetcd.consensus.raft import HardState
from pyetcd.consensus.raft.conf_change import decode_conf_change
from pyetcd.errors import ConfigError
from pyetcd.pb import metadata_pb2
from pyetcd.server.datadir.force_new_cluster import force_new_cluster, standalone_changes
from pyetcd.state.cluster import membership_changes
from pyetcd.state.cluster.membership import MemberInfo, Membership
from pyetcd.state.mvcc.memory_backend import MemoryBackend
from tests.storage.stepped import METADATA, SteppedLog

OWN = metadata_pb2.Metadata.FromString(METADATA).NodeID


def cluster_with(role):
    membership = Membership(MemoryBackend(), 0, single_voter_only=False)
    membership.add(MemberInfo(1, ("http://localhost:2380",)))
    membership.add(MemberInfo(2, ("http://localhost:2381",)))
    if role != "absent":
        membership.add(MemberInfo(OWN, ("http://localhost:3",), is_learner=role == "learner"))
    return membership


@pytest.mark.parametrize("written", [0, 1, 3], ids=["first run", "torn earlier run", "uncommitted earlier run"])
@pytest.mark.parametrize("role", ["voter", "learner", "absent"])
def test_member_becomes_the_only_voter_and_the_cluster_always_has_a_voter(role, written, tmp_path):
    membership, log = cluster_with(role), SteppedLog(tmp_path / "wal")
    log.save(*standalone_changes(membership, OWN, 2, 0)[:written], state=HardState(2, 1, 0))
    log.close()
    force_new_cluster(log.directory, membership.backend, 0, log.files)
    contents = log.read()
    for entry in contents.entries[: contents.hard_state.commit]:
        membership_changes.check(membership, change := decode_conf_change(entry.data))
        membership_changes.apply(membership, change)
        assert membership.conf_state().voters
    assert list(membership.members) == [OWN]


def test_removed_member_is_refused_and_its_wal_is_unchanged(tmp_path):
    membership, log = cluster_with("voter"), SteppedLog(tmp_path / "wal")
    membership.remove(OWN)
    log.save(state=HardState(2, 1, 0))
    log.close()
    with pytest.raises(ConfigError, match="was removed from its cluster"):
        force_new_cluster(log.directory, membership.backend, 0, log.files)
    assert log.read().entries == []
