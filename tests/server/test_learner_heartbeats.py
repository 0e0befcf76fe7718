"""A learner without streams gets one heartbeat per tick, however many linearizable reads the leader serves."""

from unittest.mock import MagicMock, patch

import pytest

from pyetcd.operations.config.command_line import parse_command_line
from pyetcd.operations.config.config import build_config
from pyetcd.pb import raft_pb2
from pyetcd.server.peers.peers import Peers
from pyetcd.state.cluster.membership import MemberInfo

HEARTBEAT = raft_pb2.Message(type=raft_pb2.MsgHeartbeat, to=2).SerializeToString()
APPEND = raft_pb2.Message(type=raft_pb2.MsgApp, to=2).SerializeToString()


@pytest.mark.parametrize(
    ("is_learner", "has_stream", "per_tick"), [(True, False, 1), (True, True, 5), (False, False, 5)]
)
def test_only_a_learner_without_a_stream_is_limited_to_one_heartbeat_per_tick(is_learner, has_stream, per_tick):
    parts, sent = MagicMock(config=build_config(parse_command_line([]))), []
    parts.member.store.values.limit = parts.member.applier.committed_bytes = 0
    parts.member.is_leader, parts.member.cluster_id, parts.member.id = False, 1, 1
    parts.member.membership.members = {2: MemberInfo(2, ("http://127.0.0.1:1",), is_learner=is_learner)}
    replaced = dict.fromkeys(("ReceivedSnapshotFiles", "Transport", "peer_dialer"), MagicMock())
    with patch.multiple("pyetcd.server.peers.peers", **replaced), patch.object(Peers, "_compact_log"):
        peers = Peers(parts, bool, bool)
        peers.transport.peers = {2: MagicMock(has_stream=has_stream)}
        peers.transport.send = lambda messages: sent.extend(message for _, _, message in messages)
        for _ in range(3):
            for _ in range(5):
                peers.send([(2, HEARTBEAT), (2, APPEND)])
            peers._tick()
    assert (sent.count(HEARTBEAT), sent.count(APPEND)) == (3 * per_tick, 15)
