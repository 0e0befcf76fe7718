"""Which member lists of peers count as evidence against a member's own voters."""

from unittest.mock import Mock

import pytest

from pyetcd.errors import ConfigError
from pyetcd.pb import raft_pb2
from pyetcd.server.voters.disagreement import disputed_learners
from pyetcd.server.voters.snapshot_repair import with_repaired_voters
from pyetcd.state.cluster.membership import MemberInfo
from tests.upgrades.record import RECORDED


def test_learner_is_disputed_only_if_a_peer_lists_it_as_a_voter_that_has_started():
    own = Mock(**{"conf_state.return_value.learners": (2, 3, 4)})
    rows = (
        b'{"id":2,"peerURLs":["http://127.0.0.1:2"],"name":"joining"}',
        b'{"id":3,"peerURLs":["http://127.0.0.1:3"],"clientURLs":["http://127.0.0.1:5"]}',
        b'{"id":4,"peerURLs":["http://127.0.0.1:4"],"clientURLs":["http://127.0.0.1:6"],"isLearner":true}',
    )
    assert disputed_learners(own, [map(MemberInfo.from_json, rows)]) == {3}


def test_repaired_member_corrects_demoted_voters_in_a_snapshot_and_rejects_former_members():
    def snapshot(voters, learners):
        metadata = {"index": 9, "conf_state": {"voters": voters, "learners": learners}}
        return raft_pb2.Message(snapshot={"metadata": metadata}).SerializeToString()

    directory = str(RECORDED / "side-files" / "repaired")
    assert with_repaired_voters(snapshot([0x1A], [5, 0x2B]), {0x1A, 0x2B}, directory) == snapshot([0x1A, 0x2B], [5])
    assert with_repaired_voters(snapshot([5, 0x1A], []), {0x1A, 0x2B}, directory) == snapshot([5, 0x1A], [])
    with pytest.raises(ConfigError, match="former members 3c"):
        with_repaired_voters(snapshot([0x3C], []), {0x1A, 0x2B}, directory)
