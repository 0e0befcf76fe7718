"""The peer transport between two pyetcd members on one event loop, and with misbehaving peers."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Coroutine
from contextlib import asynccontextmanager
from typing import Any

import pytest
import uvloop

from pyetcd.consensus.rafthttp import http_client, stream_reader, stream_writer, transport
from pyetcd.consensus.rafthttp.headers import MemberIdentity
from pyetcd.pb import raft_pb2
from tests.consensus.rafthttp.follower import Follower
from tests.consensus.rafthttp.local_peers import (
    CLUSTER,
    RecordingFollower,
    UnresponsivePeer,
    heartbeat,
    members,
    streams,
    until,
    url,
)

TOLD = "request sent was ignored by remote peer due to cluster ID mismatch"


Run = Callable[[Coroutine[Any, Any, None]], object]


@pytest.fixture(params=[asyncio.run, uvloop.run], ids=["asyncio", "uvloop"])
def run(request: pytest.FixtureRequest) -> Run:
    """Return a function that runs a coroutine. The fixture is parametrized with both event loops."""
    chosen: Run = request.param
    return chosen


def test_messages_arrive_in_order_and_carry_the_id_of_the_sender(run: Run) -> None:
    async def main() -> None:
        async with members(CLUSTER, CLUSTER) as (one, two):
            await until(lambda: streams(one, 2) == 2)
            sent = [heartbeat(2, size) for size in (1, 70_000, 2, 300_000, 3)]
            one.transport.send([*sent, heartbeat(3), heartbeat(1)])
            await until(lambda: len(two.seen) == 5)
            assert two.seen == [(1, message) for _, _, message in sent]
            assert one.transport.peers[2].status.sent_bytes == sum(len(message) for _, _, message in sent)

    run(main())


def test_messages_are_sent_by_http_post_when_no_stream_is_open(run: Run) -> None:
    async def main() -> None:
        async with members(CLUSTER, CLUSTER) as (one, two):
            one.transport.remove_peer(2)
            one.transport.add_remote(2, two.transport.identity.peer_urls)
            message = raft_pb2.Message(type=raft_pb2.MsgHeartbeat, to=2, term=1)
            setattr(message, "from", 1)
            one.transport.send([(2, message.type, message.SerializeToString())] * 60)
            await until(lambda: len(two.seen) == 60)
            one.transport.send([(2, 8, b"\x08\x08\x10\x07")])
            await until(lambda: one.lost == [2])  # the message is addressed to another member
            assert len(two.seen) == 60

    run(main())


def test_many_queued_heartbeat_responses_do_not_cause_other_messages_to_be_dropped(run: Run) -> None:
    """After loading a snapshot, a member can have a hundred responses queued before the leader opens its stream."""

    async def main() -> None:
        async with members(CLUSTER, CLUSTER) as (one, two):
            one.transport.remove_peer(2)
            one.transport.add_remote(2, two.transport.identity.peer_urls)
            answer, proposal = (
                (2, kind, raft_pb2.Message(type=kind, to=2, term=1).SerializeToString())
                for kind in (raft_pb2.MsgHeartbeatResp, raft_pb2.MsgProp)
            )
            one.transport.send([answer] * 100 + [proposal])
            await until(lambda: len(two.seen) == 2)
            assert {message for _, message in two.seen} == {answer[2], proposal[2]}
            assert not one.lost

    run(main())


def test_queued_messages_are_still_delivered_after_their_recipient_joins_the_cluster(run: Run) -> None:
    async def main() -> None:
        async with members(CLUSTER, CLUSTER) as (one, two):
            urls = two.transport.identity.peer_urls
            one.transport.remove_peer(2)
            one.transport.add_remote(2, urls)
            one.transport.send([heartbeat(2)] * 60)
            one.transport.add_peer(2, urls)
            await until(lambda: len(two.seen) == 60 and streams(one, 2) == 2)
            assert not one.lost

    run(main())


def test_members_of_different_clusters_reject_each_other(run: Run) -> None:
    async def main() -> None:
        async with members(CLUSTER, CLUSTER + 1) as (one, two):
            await until(lambda: one.log.count(TOLD) == 2 and two.log.count(TOLD) == 2)
            one.transport.send([heartbeat(2)])
            await until(lambda: one.lost == [2])
            await until(lambda: two.port.opened > 10)  # the member keeps retrying
            assert one.log.count(TOLD) == 2 and one.log.count("request cluster ID mismatch") == 1
            for text, fields in one.log.lines:
                if "cluster ID mismatch" in text:
                    ids = {name.replace("_", "-"): value for name, value in fields.items()}
                    assert ids["local-member-cluster-id"] == f"{CLUSTER:x}"
                    assert ids["remote-peer-cluster-id"] == f"{CLUSTER + 1:x}"
            assert one.transport.peers[2].status.active_since is None
            assert not two.seen

    run(main())


def test_removed_member_learns_of_its_removal(run: Run) -> None:
    async def main() -> None:
        async with members(CLUSTER, CLUSTER) as (one, two):
            await until(lambda: streams(one, 2) == 2)
            one.removed_ids.add(2)
            one.transport.remove_peer(2)
            await until(lambda: two.was_removed)

    run(main())


def test_peer_is_reached_at_its_updated_address(run: Run) -> None:
    async def main() -> None:
        async with members(CLUSTER, CLUSTER) as (one, two):
            await until(lambda: streams(one, 2) == 2)
            two.close()
            await until(lambda: streams(one, 2) == 0 and one.transport.peers[2].status.active_since is None)
            one.transport.send([heartbeat(2)])
            await until(lambda: one.lost == [2])
            moved = RecordingFollower(
                MemberIdentity(2, CLUSTER, "3.7.1", (url(),)), {1: one.transport.identity.peer_urls[0]}
            )
            one.transport.update_peer(2, moved.transport.identity.peer_urls)
            moved.transport.send([heartbeat(1)])
            await until(lambda: one.seen)
            await until(lambda: streams(one, 2) == 2 and streams(moved, 1) == 2)
            moved.close()

    run(main())


def test_peer_process_exit_is_reported_once(run: Run) -> None:
    """A peer that was never reachable is not reported as exited."""

    async def main() -> None:
        async with members(CLUSTER, CLUSTER) as (one, two):
            one.transport.add_peer(3, [url()])
            one.transport.update_peer(2, [*two.transport.identity.peer_urls, url()])
            ends = [two]
            for _ in range(2):
                await until(lambda: streams(one, 2) == 2 and streams(ends[-1], 1) == 2)
                one.ended.clear()
                ends[-1].close()
                await until(lambda: one.ended)
                ends.append(RecordingFollower(two.transport.identity, {1: one.transport.identity.peer_urls[0]}))
            await until(lambda: streams(ends[-1], 1) == 2)
            ends[-1].close()
            assert one.ended == [2]

    run(main())


def test_transport_reports_a_message_as_unsent_only_if_the_connection_attempt_failed(run: Run) -> None:
    """After a refused connection, the peer cannot have the message. After a bad response, the peer may."""

    async def main() -> None:
        async with members(CLUSTER) as (one,), UnresponsivePeer(b"junk\r\n\r\n") as odd:
            one.transport.add_remote(2, [url()])
            one.transport.add_remote(3, [odd.url])
            one.transport.send([heartbeat(3), heartbeat(2)])
            await until(lambda: sorted(one.lost) == [2, 3])
            assert one.unsent == [heartbeat(2)[2]]

    run(main())


def test_peer_is_not_considered_dead_if_it_closes_a_stream_but_accepts_new_connections(run: Run) -> None:
    async def main() -> None:
        async with members(CLUSTER, CLUSTER) as (one, two):
            closed: set[stream_writer.StreamWriter] = set()

            def opened_anew() -> set[stream_writer.StreamWriter]:
                return {*two.transport.peers[1]._writers.values()} - closed

            for _ in range(3):
                await until(lambda: len(opened_anew()) == 2)
                for writer in opened_anew():
                    closed.add(writer)
                    writer.close()
            await until(lambda: len(opened_anew()) == 2)
            assert not one.ended

    run(main())


def test_peer_with_several_urls_fails_over_to_a_working_url(run: Run) -> None:
    async def main() -> None:
        async with members(CLUSTER, CLUSTER) as (one, two):
            urls = [url(), *two.transport.identity.peer_urls]
            one.transport.update_peer(2, urls)
            one.transport.update_peer(2, urls)
            assert one.log.count("updated remote peer") == 1
            two.transport.remove_peer(1)
            two.transport.add_peer(1, one.transport.identity.peer_urls)
            await until(lambda: streams(two, 1) == 2)

    run(main())


async def ask_for_stream(own: MemberIdentity, kind: str, to: Follower) -> asyncio.StreamReader:
    """Open a stream as peer ``own``, and read nothing after the response headers."""
    address = to.transport.identity.peer_urls[0].rpartition(":")[2]
    reader, writer = await asyncio.open_connection("127.0.0.1", int(address), limit=1024)
    headers = own.request_headers(to.transport.identity.id)
    writer.write(http_client.encode_request_headers("GET", "http://a:1", f"/raft/stream/{kind}/{own.id:x}", headers))
    await reader.readuntil(b"\r\n\r\n")
    reader._keep = writer  # type: ignore[attr-defined]  # collecting the writer would close the connection
    return reader


def test_peer_that_stops_reading_does_not_delay_other_peers(run: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(stream_writer, "MAX_PENDING_BYTES", 4 << 20)
    monkeypatch.setattr("pyetcd.consensus.rafthttp.transport.HEARTBEAT_INTERVAL", 0.05)

    async def main() -> None:
        async with members(CLUSTER, CLUSTER) as (one, two), UnresponsivePeer() as deaf:
            one.transport.add_peer(3, [deaf.url])
            # Without a reference to the reader, the garbage collector can close the connection.
            _reader = await ask_for_stream(MemberIdentity(3, CLUSTER, "3.7.1", (deaf.url,)), "message", one)
            await until(lambda: streams(one, 3) == 1 and streams(one, 2) == 2)
            for _ in range(40):
                one.transport.send([heartbeat(3, 1 << 20), heartbeat(2, 10)])
            await until(lambda: len(two.seen) == 40)
            await until(lambda: one.lost)
            assert one.lost == [3]  # many lost messages are reported once
            assert one.transport.peers[3].status.sent_failures > 10
            await until(lambda: streams(one, 3) == 0)  # closed after three heartbeats without progress

    run(main())


def test_transport_reconnects_to_a_peer_whose_stream_sends_no_data_before_the_timeout(
    run: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(stream_reader, "PROGRESS_TIMEOUT", 0.05)
    head = b"HTTP/1.1 200 OK\r\nX-Server-Version: 3.7.1\r\nTransfer-Encoding: chunked\r\n\r\n"

    async def main() -> None:
        async with members(CLUSTER) as (one,), UnresponsivePeer(head) as silent:
            one.transport.add_peer(3, [silent.url])
            await until(lambda: silent.connections > 4)
            await until(lambda: one.log.count("lost TCP streaming connection with remote peer") > 1)

    run(main())


@pytest.mark.parametrize(
    "answer",
    [
        b"junk\r\n\r\n",
        b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n",  # the version header is missing
        b"HTTP/1.1 200 OK\r\nX-Server-Version: junk\r\n\r\n",
        b"HTTP/1.1 200 OK\r\nX-Server-Version: 3.7.1\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n",
        b"HTTP/1.1 200 OK\r\nX-Server-Version: 3.7.1\r\n\r\n\xff\xff\xff\xff\xff\xff\xff\xff\xff",
        b"x" * 100_000,
    ],
)
def test_peer_stream_request_is_retried_after_an_invalid_response(run: Run, answer: bytes) -> None:
    async def main() -> None:
        async with members(CLUSTER) as (one,), UnresponsivePeer(answer) as odd:
            one.transport.add_peer(3, [odd.url])
            await until(lambda: odd.connections > 4)
            assert not one.seen

    run(main())


def test_new_stream_from_a_peer_replaces_its_previous_stream(run: Run) -> None:
    async def main() -> None:
        async with members(CLUSTER) as (one,), UnresponsivePeer() as peer:
            one.transport.add_peer(3, [peer.url])
            own = MemberIdentity(3, CLUSTER, "3.7.1", (peer.url,))
            first = await ask_for_stream(own, "message", one)
            second = await ask_for_stream(own, "message", one)
            assert (await first.read()).endswith(b"0\r\n\r\n")
            one.transport.send([heartbeat(3)])
            assert await second.readuntil(b"\x08\x08")
            assert streams(one, 3) == 1

    run(main())


def test_transport_limits_how_many_nonmember_senders_it_remembers(run: Run) -> None:
    async def main() -> None:
        async with members(CLUSTER) as (one,):
            for id in range(100, 300):
                headers = MemberIdentity(id, CLUSTER, "3.7.1", ("http://a:1",)).request_headers()
                assert one.transport.validate_message({name.lower(): value for name, value in headers.items()}) is None
            assert len(one.transport.peers) == transport.MAX_REMOTES
            assert not one.transport.has_peer(100)
            one.transport.add_peer(100, ["http://127.0.0.1:1"])
            assert one.transport.has_peer(100)

    run(main())


def test_support_for_rocksdb_snapshots_is_read_from_the_latest_request_headers_of_a_peer(
    run: Run,
) -> None:
    """The peer may restart as etcd, or as a pyetcd version with another table format."""

    async def main() -> None:
        async with members(CLUSTER) as (one,):
            one.transport.identity = one.transport.identity._replace(table_format="1 3.7.1")
            one.transport.add_peer(7, ["http://127.0.0.1:1"])
            found = []
            for tables in ("1 3.7.1", "", "1 3.7.1", "2 3.7.1"):
                headers = MemberIdentity(7, CLUSTER, "3.7.1", ("http://a:1",), tables).request_headers()
                one.transport.validate_message({name.lower(): value for name, value in headers.items()})
                found.append(one.transport.peers[7].accepts_tables)
            assert found == [True, False, True, False]

    run(main())


def test_exception_in_a_message_handler_closes_only_the_connection_that_delivered_the_message(run: Run) -> None:
    async def main() -> None:
        async with members(CLUSTER, CLUSTER) as (one, two):
            await until(lambda: streams(one, 2) == 2)
            asyncio.get_running_loop().set_exception_handler(lambda *_: None)
            writers = one.transport.peers[2]._writers
            failed = writers["message"]
            two.seen = None  # type: ignore[assignment]
            one.transport.send([heartbeat(2)])
            await until(lambda: two.log.count("lost TCP streaming connection with remote peer"))
            two.seen = []
            await until(lambda: streams(one, 2) == 2 and writers["message"] is not failed)
            one.transport.send([heartbeat(2)])
            await until(lambda: two.seen)

    run(main())


def test_sending_a_snapshot_to_an_unknown_or_unreachable_member_fails(run: Run) -> None:
    async def blocks() -> AsyncIterator[bytes]:
        yield b"x"

    async def main() -> None:
        async with members(CLUSTER) as (one,):
            one.transport.add_peer(3, [url()])
            one.transport.send_snapshot(3, b"", blocks())
            one.transport.send_snapshot(4, b"", blocks())
            await until(lambda: sorted(one.snapshots) == [(3, False), (4, False)])
            await until(lambda: one.lost == [3])
            assert one.transport.peers[3].status.sent_snapshots.failures == 1

    run(main())


@asynccontextmanager
async def slow_disk(pause: float) -> AsyncIterator[str]:
    """Yield the URL of a peer that accepts a snapshot, but is slow to start reading and slow to respond."""

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        await asyncio.sleep(pause)
        await reader.readuntil(b"\r\n0\r\n\r\n")
        await asyncio.sleep(pause)
        writer.write(b"HTTP/1.1 204 No Content\r\n\r\n")

    server = await asyncio.start_server(serve, "127.0.0.1", 0, limit=64 << 20)
    try:
        yield f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
    finally:
        server.close()


def test_snapshot_transfer_to_a_slow_disk_does_not_time_out(run: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    """With a timeout, the leader would send one snapshot after another."""
    monkeypatch.setattr(http_client, "PROGRESS_TIMEOUT", 0.05)
    monkeypatch.setattr("pyetcd.consensus.rafthttp.dialer._USER_TIMEOUT", 0.05)

    async def blocks() -> AsyncIterator[bytes]:
        for _ in range(16):
            yield bytes(1 << 20)

    async def main() -> None:
        async with members(CLUSTER) as (one,), slow_disk(1) as peer:
            one.transport.add_remote(3, [peer])
            one.transport.send_snapshot(3, b"", blocks())
            await until(lambda: one.snapshots)
            assert one.snapshots == [(3, True)]

    run(main())
