"""A repaired member admits only a leader whose log continues the member's committed entries."""

import pytest

from pyetcd.pb import raft_pb2 as raft
from pyetcd.server.voters.quarantine import Quarantine

HEARTBEAT = raft.Message(type=raft.MsgHeartbeat, term=5).SerializeToString()


def test_member_admits_no_message_before_a_quorum_has_its_keys():
    assert not Quarantine(None, None, "").admits(HEARTBEAT)


@pytest.mark.parametrize(
    ("fields", "is_admitted", "admits_later"),
    [
        ({"index": 10, "logTerm": 4}, True, True),
        ({"index": 9, "logTerm": 2, "entries": [{"Index": 10, "Term": 4}]}, True, True),
        ({"index": 8, "logTerm": 2}, False, True),
        ({"index": 12, "logTerm": 3, "term": 3}, False, True),
        ({"index": 10, "logTerm": 3}, False, False),
        ({"index": 9, "logTerm": 2, "entries": [{"Index": 10, "Term": 5}]}, False, False),
    ],
)
def test_append_is_admitted_only_if_it_shows_the_last_committed_entry(fields, is_admitted, admits_later):
    quarantine = Quarantine(None, None, "")
    quarantine._is_listening, quarantine._index, quarantine._term = True, 10, 4
    assert (
        quarantine.admits(raft.Message(**{"type": raft.MsgApp, "term": 5, **fields}).SerializeToString()) is is_admitted
    )
    assert quarantine.admits(HEARTBEAT) is admits_later
