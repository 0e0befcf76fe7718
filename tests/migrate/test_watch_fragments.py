"""Replication avoids watch fragments, which cost etcd quadratic time."""

from unittest.mock import MagicMock, Mock

import pytest
from pyetcd.migrate.replication.lag import LagTracker
from pyetcd.migrate.replication.watch_session import ReplicationSession

from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.errors import ClusterUnavailable


@pytest.mark.parametrize(("source_revision", "expected"), [(5, [False, False, False]), (9, [False, True, False])])
def test_watch_changes_its_mode_only_after_waiting_events_have_failed_to_arrive(source_revision, expected):
    requested = []

    def stream(_, requests):
        requested.append(rpc.WatchRequest.FromString(next(requests)).create_request.fragment)
        call, created = MagicMock(), rpc.WatchResponse(header={"revision": source_revision}, created=True)
        call.__iter__.return_value = [created.SerializeToString()]
        return call

    source = Mock(stream=stream, needs_fragments=False, is_kine=False, end_of_keys=b"\0")
    for _ in expected:
        with pytest.raises(ClusterUnavailable):
            ReplicationSession(source, Mock(revision=5), None, LagTracker(5), gapless=True).run(lambda: None)
    assert requested == expected
