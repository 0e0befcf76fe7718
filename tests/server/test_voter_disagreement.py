"""Which member lists of peers count as evidence against a member's own voters."""

from unittest.mock import AsyncMock, Mock

import pytest

from pyetcd.errors import ConfigError
from pyetcd.pb import raft_pb2
from pyetcd.server.voters.disagreement import disputed_learners, unless_disputed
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


async def snapshot_from_only_voter(peer_list):
    """Return the snapshot for learner 2, which has no client URLs, as after an old import from etcd 3.5.16."""

    async def pieces():
        yield b"data"

    own = Mock(members={2: Mock(client_urls=())}, conf_state=lambda: Mock(voters=(1,), learners=(2,)))
    peers = Mock(fetch_members=AsyncMock(return_value=peer_list))
    return [piece async for piece in unless_disputed(Mock(id=1, membership=own), peers, 2, pieces())]


@pytest.mark.asyncio
async def test_only_voter_sends_no_snapshot_to_a_peer_that_does_not_return_its_members():
    with pytest.raises(ConnectionAbortedError, match="did not return its member list"):
        await snapshot_from_only_voter(None)


@pytest.mark.asyncio
async def test_only_voter_sends_no_snapshot_to_a_learner_that_lists_itself_as_a_started_voter():
    with pytest.raises(ConnectionAbortedError, match="disagree about the voters"):
        await snapshot_from_only_voter([MemberInfo.from_json(b'{"id":2,"clientURLs":["http://127.0.0.1:5"]}')])


@pytest.mark.asyncio
@pytest.mark.parametrize("rows", [[], [b'{"id":1}', b'{"id":2}']], ids=["pyetcd", "etcd"])
async def test_only_voter_sends_a_snapshot_to_a_joining_learner(rows):
    assert await snapshot_from_only_voter(list(map(MemberInfo.from_json, rows))) == [b"data"]


def test_repaired_member_corrects_demoted_voters_in_a_snapshot_and_rejects_former_members():
    def snapshot(voters, learners):
        metadata = {"index": 9, "conf_state": {"voters": voters, "learners": learners}}
        return raft_pb2.Message(snapshot={"metadata": metadata}).SerializeToString()

    directory = str(RECORDED / "side-files" / "repaired")
    assert with_repaired_voters(snapshot([0x1A], [5, 0x2B]), {0x1A, 0x2B}, directory) == snapshot([0x1A, 0x2B], [5])
    assert with_repaired_voters(snapshot([5, 0x1A], []), {0x1A, 0x2B}, directory) == snapshot([5, 0x1A], [])
    with pytest.raises(ConfigError, match="former members 3c"):
        with_repaired_voters(snapshot([0x3C], []), {0x1A, 0x2B}, directory)
