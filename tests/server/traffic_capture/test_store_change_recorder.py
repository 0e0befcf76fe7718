"""The lease changes that the server writes to a traffic recording."""

from __future__ import annotations

from types import SimpleNamespace
from unittest.mock import Mock, patch

import pytest

from pyetcd.server.traffic_capture.store_change_recorder import ChangeFeed
from pyetcd.state.lease.lessor import Lessor
from pyetcd.state.mvcc.memory_backend import MemoryBackend


@pytest.fixture
def lessor():
    lessor = Lessor(MemoryBackend())
    for lease in (1, 2, 3):
        lessor.grant(lease, 10, 0.0)
    return lessor


class Feed:
    def __init__(self, lessor):
        store, auth = SimpleNamespace(revision=1, compact_revision=-1), SimpleNamespace(revision=0)
        self.log = Mock()
        self.feed = ChangeFeed(SimpleNamespace(lessor=lessor, store=store, auth=auth, hub=Mock()), self.log)

    def last_poll(self):
        arguments = self.log.poll.call_args.kwargs
        return arguments["granted"], sorted(arguments["ended"])

    def poll(self):
        self.feed.poll()
        return self.last_poll()


def test_recorder_reports_only_the_leases_that_changed_since_its_previous_poll(lessor):
    """The first poll returns all leases."""
    feed = Feed(lessor)
    assert feed.last_poll() == ({1: 10, 2: 10, 3: 10}, [])
    lessor.revoke(1)
    lessor.mirror(2, 20, 0.0)
    lessor.grant(4, 40, 0.0)
    assert feed.poll() == ({2: 20, 4: 40}, [1])
    assert feed.poll() == ({}, [])


def test_lease_that_is_granted_and_revoked_between_two_polls_is_not_reported(lessor):
    feed = Feed(lessor)
    lessor.grant(4, 40, 0.0)
    lessor.revoke(4)
    assert feed.poll() == ({}, [])


def test_recorder_reports_added_and_removed_leases_after_a_snapshot_is_installed():
    backend = MemoryBackend()
    lessor, leader = Lessor(backend), Lessor(backend)
    lessor.grant(1, 10, 0.0)
    feed = Feed(lessor)
    leader.load()
    leader.revoke(1)
    leader.grant(2, 20, 0.0)
    lessor.load()
    assert feed.poll() == ({2: 20}, [1])


def test_recorder_does_not_read_unchanged_leases_from_the_lessor(lessor):
    feed, requested = Feed(lessor), []
    lessor.revoke(2)
    with patch.object(Lessor, "granted_ttls", lambda _, ids: requested.extend(ids) or {}):
        feed.poll()
    assert requested == [2]


def test_lessor_stops_tracking_lease_changes_after_the_recording_ends(lessor):
    Feed(lessor).feed.close()
    lessor.revoke(1)
    assert lessor.changed_ids is None
