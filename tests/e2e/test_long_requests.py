"""A request for very many keys blocks no other client: renewals and reads are served while it runs."""

from __future__ import annotations

import time
from collections.abc import Iterator

import pytest

from pyetcd.pb import rpc_pb2 as rpc
from tests.clusters.raw_requests import Connection
from tests.servers import Server, command_under_test

pytestmark = pytest.mark.all

KEYS = 20_000
OPERATIONS = 128
ALIVE = 7


@pytest.fixture(scope="module")
def ours(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    """Yield a pyetcd server with a long election timeout.

    A request times out after five seconds plus two election timeouts, and can take minutes on a busy machine.
    """
    patient = ("--heartbeat-interval=1000", "--election-timeout=50000")
    server = Server(command_under_test(), tmp_path_factory.mktemp("patient"), patient)
    server.start()
    yield server
    server.stop()


def connect(server: Server) -> Connection:
    return Connection(server.endpoint, timeout=300)


def fill(client: Connection, lease: int) -> None:
    """Attach KEYS keys to a lease."""
    client.call("Lease/LeaseGrant", rpc.LeaseGrantRequest(ID=lease, TTL=9000), rpc.LeaseGrantResponse)
    for first in range(0, KEYS, OPERATIONS):
        request = rpc.TxnRequest()
        for at in range(first, min(first + OPERATIONS, KEYS)):
            put = request.success.add().request_put
            put.key, put.value, put.lease = b"many/%07d" % at, b"v", lease
        client.call("KV/Txn", request, rpc.TxnResponse)


def test_renewals_are_served_while_large_lease_is_revoked(ours: Server) -> None:
    """Renewals are served between time slices. On a slow machine, a single attempt may observe none."""
    busy, quiet = connect(ours), connect(ours)
    quiet.call("Lease/LeaseGrant", rpc.LeaseGrantRequest(ID=ALIVE, TTL=600), rpc.LeaseGrantResponse)
    quiet.call("KV/Put", rpc.PutRequest(key=b"alive", lease=ALIVE), rpc.PutResponse)
    renew = quiet.channel.stream_stream(
        "/etcdserverpb.Lease/LeaseKeepAlive",
        rpc.LeaseKeepAliveRequest.SerializeToString,
        rpc.LeaseKeepAliveResponse.FromString,
    )
    most = 0
    for lease in range(100, 110):
        fill(busy, lease)
        revoked = busy.start("Lease/LeaseRevoke", rpc.LeaseRevokeRequest(ID=lease), rpc.LeaseRevokeResponse)
        answered = 0
        while not revoked.done():
            assert [reply.TTL for reply in renew(iter([rpc.LeaseKeepAliveRequest(ID=ALIVE)]))] == [600]
            answered += 1
        revoked.result()
        most = max(most, answered)
        if most > 5:  # one renewal may arrive before the revocation, and another after it
            break
    assert most > 5
    found = quiet.call("KV/Range", rpc.RangeRequest(key=b"\0", range_end=b"\0", keys_only=True), rpc.RangeResponse)
    assert [kv.key for kv in found.kvs] == [b"alive"]


def test_watcher_receives_all_events_of_a_large_range_deletion_in_one_response_with_one_revision(ours: Server) -> None:
    """Both the response and the events contain the previous values."""
    client = connect(ours)
    fill(client, 200)
    watch = client.channel.stream_stream(
        "/etcdserverpb.Watch/Watch", rpc.WatchRequest.SerializeToString, rpc.WatchResponse.FromString
    )
    interval = {"key": b"many/", "range_end": b"many0", "prev_kv": True}

    stream = watch(iter([rpc.WatchRequest(create_request=rpc.WatchCreateRequest(**interval))]))  # type: ignore[arg-type]
    assert next(stream).created
    answer = client.call("KV/DeleteRange", rpc.DeleteRangeRequest(**interval), rpc.DeleteRangeResponse)  # type: ignore[arg-type]
    response = next(stream)
    stream.cancel()
    names = [b"many/%07d" % at for at in range(KEYS)]
    assert answer.deleted == KEYS and [kv.key for kv in answer.prev_kvs] == names
    assert [event.kv.key for event in response.events] == [event.prev_kv.key for event in response.events] == names
    assert {event.kv.mod_revision for event in response.events} == {answer.header.revision}


def test_compaction_does_not_wait_for_canceled_reads(ours: Server) -> None:
    """A compaction keeps the data that running reads need. Here the clients cancel those reads at various points."""
    client = connect(ours)
    fill(client, 300)
    everything = rpc.RangeRequest(key=b"\0", range_end=b"\0", sort_target=rpc.RangeRequest.VALUE, limit=KEYS)
    whole = client.call("KV/Range", everything, rpc.RangeResponse)
    for milliseconds in range(0, 40):
        read = client.start("KV/Range", everything, rpc.RangeResponse)
        time.sleep(milliseconds / 1000)
        read.cancel()
    compaction = rpc.CompactionRequest(revision=whole.header.revision, physical=True)
    client.call("KV/Compact", compaction, rpc.CompactionResponse)
