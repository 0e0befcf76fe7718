"""A single node rejects requests from a member of another cluster."""

from __future__ import annotations

from pyetcd.api.http.peer_port import PeerHandlers
from pyetcd.api.http.response_writer import Request, Response
from pyetcd.consensus.rafthttp.headers import MemberIdentity
from tests.consensus.rafthttp.follower import RecordingLog
from tests.member.stepped import World


def test_requests_from_another_cluster_are_rejected_and_logged_once_with_both_cluster_ids() -> None:
    log, responses = RecordingLog(), list[Response]()
    peer = PeerHandlers(World().member, "3.7.1", strict=True, log=log)
    sent = MemberIdentity(0xB, 0xC0FFEE, "3.7.1", ()).request_headers()
    headers = {name.lower(): value for name, value in sent.items()}
    peer.stream(Request("GET", "/raft/stream/message/b", headers=headers), responses.append)
    peer.pipeline(Request("POST", "/raft", headers=headers), responses.append)
    assert [(each.code, each.body) for each in responses] == [(412, b"cluster ID mismatch\n")] * 2
    [(text, fields)] = log.lines
    assert text == "request cluster ID mismatch"
    assert (fields["local-member-cluster-id"], fields["remote-peer-cluster-id"]) == ("5678", "c0ffee")
