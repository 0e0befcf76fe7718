"""Replication limits the size of the transactions that it has received but not applied."""

import threading
from unittest.mock import MagicMock, Mock

import pytest
from pyetcd.migrate.source import watch_session
from pyetcd.migrate.source.lag import LagTracker

from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.errors import ClusterUnavailable

REVISIONS = range(2, 42)


@pytest.mark.parametrize("per_response", [1, 10])
def test_slow_replica_gets_small_batches_and_pauses_the_watch(monkeypatch, per_response):
    monkeypatch.setattr(watch_session, "BATCH_BYTES", 2500)
    monkeypatch.setattr(watch_session, "MAX_PENDING_BYTES", 5000)
    monkeypatch.setattr(watch_session, "SILENCE_SECONDS", float("inf"))
    received, batches, backlogs, reader_waits = [], [], [], threading.Event()

    def responses():
        for at in range(0, len(REVISIONS), per_response):
            part = REVISIONS[at : at + per_response]
            received.extend(part)
            events = [{"kv": {"key": b"k", "value": bytes(1000), "mod_revision": each}} for each in part]
            yield [rpc.WatchResponse(events=events).SerializeToString()]
        reader_waits.set()

    def apply_changes(requests):
        reader_waits.wait()
        backlogs.append(len(received) - sum(batches))
        batches.append(len(requests))
        return []

    call = MagicMock()
    call.__iter__.return_value = responses()
    source = Mock(batched_stream=lambda *_: call, is_kine=False, end_of_keys=b"\0", needs_fragments=False)
    replica = Mock(revision=1, apply_changes=apply_changes)
    session = watch_session.ReplicationSession(source, replica, None, LagTracker(1), gapless=True)
    wait = session._stopped.wait
    monkeypatch.setattr(session._stopped, "wait", lambda seconds: reader_waits.set() or wait(seconds))
    with pytest.raises(ClusterUnavailable, match="closed the watch stream"):
        session.run(lambda: None)
    assert sum(batches) == len(REVISIONS) and max(batches) <= 3
    assert max(backlogs) <= 3 + 5 + per_response
