"""Which member lists of peers count as evidence against a member's own voters."""

from unittest.mock import AsyncMock, Mock

import pytest

from pyetcd.server.voters.disagreement import disputed_learners, unless_disputed
from pyetcd.state.cluster.membership import MemberInfo


def test_learner_is_disputed_only_if_a_peer_lists_it_as_a_voter_that_has_started():
    own = Mock(**{"conf_state.return_value.learners": (2, 3, 4)})
    rows = (
        b'{"id":2,"peerURLs":["http://127.0.0.1:2"],"name":"joining"}',
        b'{"id":3,"peerURLs":["http://127.0.0.1:3"],"clientURLs":["http://127.0.0.1:5"]}',
        b'{"id":4,"peerURLs":["http://127.0.0.1:4"],"clientURLs":["http://127.0.0.1:6"],"isLearner":true}',
    )
    assert disputed_learners(own, [map(MemberInfo.from_json, rows)]) == {3}


@pytest.mark.asyncio
async def test_only_voter_sends_no_snapshot_to_a_peer_that_does_not_return_its_members():
    own = Mock(members={2: Mock()}, **{"conf_state.return_value.voters": (1,)})
    peers = Mock(fetch_members=AsyncMock(return_value=[]))
    with pytest.raises(ConnectionAbortedError, match="did not return its member list"):
        await anext(unless_disputed(Mock(id=1, membership=own), peers, 2, Mock()))
