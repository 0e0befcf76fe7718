"""Routing, limits and warnings of the transport (docs/protocol/peers.md#limits-and-times)."""

from __future__ import annotations

import asyncio
import time
from types import SimpleNamespace
from typing import Any

import pytest

from pyetcd.consensus.rafthttp import pipeline, prober, transport
from pyetcd.consensus.rafthttp.headers import PeerRejection
from pyetcd.pb import raft_pb2
from tests.consensus.rafthttp.local_peers import CLUSTER, heartbeat, members, streams, until


def message(sender: int, to: int) -> bytes:
    return bytes(raft_pb2.Message(**{"type": raft_pb2.MsgHeartbeat, "to": to, "from": sender}).SerializeToString())


def test_posted_message_is_refused_if_malformed_misdirected_or_from_a_removed_member() -> None:
    async def main() -> None:
        async with members(CLUSTER) as (one,):
            one.removed_ids.add(2)
            assert one.transport.receive_message(b"\xff") == PeerRejection(400, "error unmarshalling raft message")
            for refused in (message(2, 1), message(3, 4)):
                assert one.transport.receive_message(refused) == PeerRejection(500, "error processing raft message")
            assert one.transport.receive_message(message(3, 1)) is None
            assert one.seen == [(3, message(3, 1))]

    asyncio.run(main())


@pytest.mark.parametrize(
    ("open_streams", "kind", "expected"),
    [
        (("msgapp", "message"), raft_pb2.MsgApp, "msgapp"),
        (("msgapp", "message"), raft_pb2.MsgVote, "message"),
        (("message",), raft_pb2.MsgApp, "message"),
        (("msgapp",), raft_pb2.MsgVote, "POST"),
        ((), raft_pb2.MsgApp, "POST"),
    ],
)
def test_peer_message_is_sent_by_http_post_only_if_no_suitable_stream_is_open(
    open_streams: tuple[str, ...], kind: int, expected: str
) -> None:
    """An append prefers the msgapp stream to the general message stream."""
    routes: list[str] = []

    def route(name: str) -> Any:
        def write(_: bytes) -> bool:
            routes.append(name)
            return True

        return SimpleNamespace(kind=name, write=write, send=write, close=lambda: None)

    async def main() -> None:
        async with members(CLUSTER) as (one,):
            one.transport.add_remote(2, one.transport.identity.peer_urls)
            peer = one.transport.peers[2]
            peer._pipeline = route("POST")
            for name in open_streams:
                peer.attach(route(name))
            peer.send(kind, b"")

    asyncio.run(main())
    assert routes == [expected]


@pytest.mark.parametrize("active", [False, True])
def test_message_is_dropped_and_reported_when_the_queue_is_full(active: bool) -> None:
    async def main() -> None:
        async with members(CLUSTER, CLUSTER) as (one, two):
            one.transport.remove_peer(2)
            one.transport.add_remote(2, two.transport.identity.peer_urls)
            status = one.transport.peers[2].status
            if active:
                status.activate()
            one.transport.send([heartbeat(2)] * 100)
            assert 100 - pipeline.MAX_QUEUED_MESSAGES - 4 <= status.sent_failures <= 100 - pipeline.MAX_QUEUED_MESSAGES
            text = "dropped internal Raft message since sending buffer is full" + " (overloaded network)" * active
            assert one.log.count(text) == status.sent_failures
            assert dict(one.log.lines)[text]["message-type"] == "MsgHeartbeat"
            await until(lambda: one.lost == [2])

    asyncio.run(main())


def test_keepalive_messages_between_peers_are_not_passed_to_raft(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(transport, "HEARTBEAT_INTERVAL", 0.01)

    async def main() -> None:
        async with members(CLUSTER, CLUSTER) as (one, two):
            await until(lambda: streams(one, 2) == 2)
            written = {writer: writer._written for writer in one.transport.peers[2]._writers.values()}
            await until(lambda: all(writer._written > before for writer, before in written.items()))
            one.transport.send([heartbeat(2)])
            await until(lambda: two.seen)
            assert two.seen == [(1, heartbeat(2)[2])]

    asyncio.run(main())


def test_stream_request_of_a_removed_member_is_logged() -> None:
    async def main() -> None:
        async with members(CLUSTER, CLUSTER) as (one, two):
            one.removed_ids.add(2)
            one.transport.remove_peer(2)
            await until(lambda: two.was_removed)
            lines = dict(one.log.lines)
            assert lines["removed remote peer"]["remote-peer-id"] == "2"
            assert lines["rejected stream from remote peer because it was removed"]["remote-peer-id-from"] == "2"

    asyncio.run(main())


def test_peer_prober_measures_round_trip_time_and_warns_of_clock_drift_and_failed_probes(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(prober, "INTERVAL", 0.01)
    monkeypatch.setattr(prober, "time", SimpleNamespace(monotonic=time.monotonic, time=lambda: time.time() + 3600))

    async def main() -> None:
        async with members(CLUSTER, CLUSTER) as (one, two):
            await until(lambda: one.log.count("prober found high clock drift"))
            assert one.transport.peers[2].status.round_trips.count
            two.close()
            await until(lambda: one.log.count("prober detected unhealthy status"))

    asyncio.run(main())


def test_pipeline_drops_messages_once_its_queue_has_reached_the_byte_limit():
    async def main():
        async with members(CLUSTER, CLUSTER) as (one, two):
            one.transport.remove_peer(2)
            one.transport.add_remote(2, two.transport.identity.peer_urls)
            to, kind, message = heartbeat(2)
            one.transport.send([(to, kind, message.ljust(pipeline.MAX_QUEUED_BYTES // 2))] * 5)
            assert one.transport.peers[2].status.sent_failures == 3
            one.transport.remove_peer(2)

    asyncio.run(main())
