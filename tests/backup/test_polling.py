"""A status response shows when a revision was current only if the revision was current when the request was sent."""

from __future__ import annotations

from unittest.mock import Mock

import pytest
from pyetcd.backup.recording.buffer import ChangeBuffer
from pyetcd.backup.recording.poll_cluster_state import SourcePoller
from pyetcd.backup.time_to_revision import RevisionTimestamp

from pyetcd.pb import rpc_pb2 as rpc


@pytest.mark.parametrize(
    ("answered", "revision", "safe"),
    [(1100, 9, RevisionTimestamp(1000, 9)), (9000, 9, RevisionTimestamp(0, 5)), (9000, 5, RevisionTimestamp(1000, 5))],
)
def test_backup_does_not_use_a_slow_poll_response_to_timestamp_a_revision(
    answered: int, revision: int, safe: RevisionTimestamp
) -> None:
    """The revision may have been written long after the request, so its timestamp would be too early."""
    source, draft = Mock(), ChangeBuffer(1, 5, RevisionTimestamp(0, 5))
    source.range.return_value = rpc.RangeResponse(header=rpc.ResponseHeader(revision=revision))
    source.status.return_value = rpc.StatusResponse()
    source.call.return_value, source.call_many.return_value = rpc.LeaseLeasesResponse(), []
    SourcePoller(source, draft, iter((1000, answered)).__next__, Mock()).poll()
    draft.add(answered, revision, b"")
    assert draft.safe_until == safe
