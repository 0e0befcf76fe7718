"""A backup and a mirror accept the same events from each sequence of watch responses."""

from contextlib import suppress
from unittest.mock import Mock

import pytest
from pyetcd.migrate.source.lag import LagTracker
from pyetcd.migrate.source.watch_session import ReplicationSession

from pyetcd.pb import mirror_pb2 as mirror
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.change_stream import ChangeStream
from pyetcd.remote_cluster.errors import ClusterError
from tests.backup.test_change_stream import CLUSTER, Call, Source, answer, event
from tests.clusters.cluster import eventually


def response(*revisions, head=0, **fields):
    found = answer(*map(event, revisions), **fields)
    found.header.revision = head
    return found


def backed_up(source, responses):
    source.batched_stream.side_effect = [Call(*responses), Call(response(compacted=9))]
    buffer = Mock(last=1)
    stream = ChangeStream(source, CLUSTER, buffer, lambda: 0, Mock(), Mock())
    eventually(lambda: stream.fatal_error)
    stream.stop()
    return [rpc.WatchResponse.FromString(each.args[2]) for each in buffer.add.call_args_list]


def mirrored(source, responses):
    source.batched_stream.return_value = Call(*responses)
    replica = Mock(revision=1, **{"apply_changes.return_value": []})
    with suppress(ClusterError):
        ReplicationSession(source, replica, None, LagTracker(1), True).run(Mock())
    return [
        mirror.MirrorRequest.FromString(body) for each in replica.apply_changes.call_args_list for body in each.args[0]
    ]


RULES = {
    "overlap": (0, [response(1, 2), response(3)], [2, 3]),
    "fragments": (0, [response(2, 3, fragment=True), response(3, 4)], [2, 3, 3, 4]),
    "unfinished fragment": (0, [response(2, 3, fragment=True)], [2]),
    "gap": (0, [response(2), response(4)], [2]),
    "harmless compaction": (2, [response(2), response(3, 4)], [2, 3, 4]),
    "overtaken": (3, [response(2), response(3, 4)], [2]),
    "overtaken at the last revision": (3, [response(1, 2, head=3), response(3)], [2]),
    "canceled": (0, [response(2), rpc.WatchResponse(header={"cluster_id": CLUSTER}, canceled=True), response(3)], [2]),
}


@pytest.mark.parametrize("follow", [backed_up, mirrored])
@pytest.mark.parametrize("rule", RULES)
def test_follower_accepts_only_revisions_that_are_known_to_be_complete(follow, rule):
    compacted, responses, expected = RULES[rule]
    source = Mock(
        endpoint=Source.endpoint, is_kine=False, end_of_keys=b"\0", needs_fragments=False, call=Source(compacted).call
    )
    stored = follow(source, [*responses, response(compacted=9)])
    assert [each.kv.mod_revision for message in stored for each in message.events] == expected
    assert source.discard_tokens.called is (rule == "canceled")
