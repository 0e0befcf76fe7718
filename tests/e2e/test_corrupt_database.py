"""When a RocksDB table is corrupted in a running server, only the requests that read that table fail."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any
from urllib.error import HTTPError
from urllib.request import urlopen

import grpc
import pytest

from pyetcd.pb import rpc_pb2 as rpc
from tests.clusters.cluster import eventually
from tests.servers import NotReady, Server, command_under_test

pytestmark = pytest.mark.all

VALUE, KEYS = 1 << 20, 40  # larger than a memtable, so that RocksDB flushes a table
DAMAGED = "etcdserver: the state on disk is damaged, restore this member from a snapshot"
FOOTER = 0x88E241B785F4CFF7.to_bytes(8, "little")  # the magic number at the end of a RocksDB table
KV, MAINTENANCE = "/etcdserverpb.KV/", "/etcdserverpb.Maintenance/"


def call(channel: grpc.Channel, method: str, request: Any) -> bytes:
    answer: bytes = channel.unary_unary(method)(request.SerializeToString(), timeout=60)
    return answer


def refused(channel: grpc.Channel, method: str, request: Any) -> None:
    with pytest.raises(grpc.RpcError) as error:
        call(channel, method, request)
    assert (error.value.code(), error.value.details()) == (grpc.StatusCode.DATA_LOSS, DAMAGED)


def whole_table(server: Server) -> Path | None:
    """Return the table file after its footer has been written, or None before that."""
    for table in server.data_dir.glob("member/**/*.sst"):
        if table.stat().st_size > VALUE and table.read_bytes().endswith(FOOTER):
            return table
    return None


def is_met(channel: grpc.Channel) -> bool:
    """Return whether a read reaches the corrupt table. Until RocksDB installs the table, reads use the memtable."""
    try:
        call(channel, KV + "Range", rpc.RangeRequest(key=b"k", revision=3))
    except grpc.RpcError:
        return True
    return False


@pytest.fixture
def server(tmp_path: Path) -> Iterator[Server]:
    """Yield a server whose old values are all in a corrupt table."""
    server = Server(command_under_test(), tmp_path)
    server.start()
    with grpc.insecure_channel(server.endpoint) as channel:
        for number in range(KEYS):
            call(channel, KV + "Put", rpc.PutRequest(key=b"k", value=bytes((number,)) * VALUE))
        table: Path = eventually(lambda: whole_table(server))
        with table.open("r+b") as file:
            for at in range(VALUE // 2, 20 * VALUE, VALUE):
                file.seek(at)
                file.write(b"damage")
        eventually(lambda: is_met(channel))
    yield server
    server.stop()


@pytest.fixture
def channel(server: Server) -> Iterator[grpc.Channel]:
    with grpc.insecure_channel(server.endpoint, [("grpc.max_receive_message_length", -1)]) as channel:
        yield channel


def test_requests_fail_if_they_read_a_corrupt_sst_file(channel: grpc.Channel) -> None:
    old = rpc.RangeRequest(key=b"k", revision=3)
    refused(channel, KV + "Range", old)
    refused(channel, MAINTENANCE + "HashKV", rpc.HashKVRequest())
    refused(channel, MAINTENANCE + "Hash", rpc.HashRequest())
    with pytest.raises(grpc.RpcError) as error:
        list(channel.unary_stream(MAINTENANCE + "Snapshot")(b"", timeout=60))
    assert error.value.details() == DAMAGED


def test_writing_transaction_that_reads_a_corrupt_sst_file_stops_the_server(
    server: Server, channel: grpc.Channel
) -> None:
    put = rpc.RequestOp(request_put=rpc.PutRequest(key=b"never", value=b"v"))
    old = rpc.RequestOp(request_range=rpc.RangeRequest(key=b"k", revision=3))
    refused(channel, KV + "Txn", rpc.TxnRequest(success=[old]))
    with pytest.raises(grpc.RpcError):
        call(channel, KV + "Txn", rpc.TxnRequest(success=[put, old]))
    assert server.process.wait(60) == 2
    assert "stopping the member because of an unrecoverable error" in server.log_text()


def test_corrupt_sst_file_cancels_a_watch_for_past_events_but_not_a_watch_for_new_events(
    channel: grpc.Channel,
) -> None:
    past = rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=b"k", start_revision=2, watch_id=7))
    present = rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=b"other", watch_id=8))
    requests = iter([past.SerializeToString(), present.SerializeToString()])
    answers = channel.stream_stream("/etcdserverpb.Watch/Watch")(requests, timeout=60)
    seen = [rpc.WatchResponse.FromString(next(answers)) for _ in range(3)]
    (end,) = (answer for answer in seen if answer.canceled)  # arrives before or after the second watcher is created
    assert sorted(answer.watch_id for answer in seen if answer.created) == [7, 8]
    assert (end.watch_id, end.canceled, end.cancel_reason) == (7, True, DAMAGED)
    call(channel, KV + "Put", rpc.PutRequest(key=b"other", value=b"v"))
    event = rpc.WatchResponse.FromString(next(answers))
    assert (event.watch_id, event.events[0].kv.value) == (8, b"v")
    answers.cancel()


def test_writes_and_reads_of_current_values_still_succeed_if_an_sst_file_is_corrupt(
    channel: grpc.Channel,
) -> None:
    found = rpc.RangeResponse.FromString(call(channel, KV + "Range", rpc.RangeRequest(key=b"k")))
    assert found.kvs[0].value == bytes((KEYS - 1,)) * VALUE
    call(channel, KV + "Put", rpc.PutRequest(key=b"new", value=b"v"))


def test_compaction_reports_a_corrupt_sst_file_only_if_the_physical_option_is_set(
    channel: grpc.Channel,
) -> None:
    call(channel, KV + "Compact", rpc.CompactionRequest(revision=KEYS - 1))
    refused(channel, KV + "Compact", rpc.CompactionRequest(revision=KEYS, physical=True))
    with pytest.raises(grpc.RpcError, match="required revision has been compacted"):
        call(channel, KV + "Range", rpc.RangeRequest(key=b"k", revision=3))
    call(channel, KV + "Put", rpc.PutRequest(key=b"new", value=b"w"))


def test_server_with_a_corrupt_sst_file_logs_the_corruption_and_fails_to_restart(server: Server) -> None:
    server.stop()
    text = server.log.read_text()
    assert "the database on disk is corrupt; restore this member from a snapshot" in text and ".sst offset" in text
    with pytest.raises(NotReady, match=r"cannot read the database in .*sst offset") as refusal:
        server.start()
    assert "exited with 1" in str(refusal.value)


def test_current_value_that_is_only_in_a_corrupt_sst_file_is_reported_as_data_loss(tmp_path: Path) -> None:
    server = Server(command_under_test(), tmp_path, ["--value-cache-bytes=0"])
    server.start()
    try:
        with grpc.insecure_channel(server.endpoint) as channel:
            call(channel, KV + "Put", rpc.PutRequest(key=b"k", value=bytes(VALUE)))
            call(channel, MAINTENANCE + "Defragment", rpc.DefragmentRequest())
            for table in server.data_dir.glob("member/**/*.sst"):
                with suppress(FileNotFoundError), table.open("r+b") as file:  # RocksDB may be deleting an old table.
                    file.seek(VALUE // 2)
                    file.write(b"damage")
            refused(channel, KV + "Range", rpc.RangeRequest(key=b"k"))
            refused(channel, KV + "Range", rpc.RangeRequest(key=b"k", range_end=b"l"))
            call(channel, KV + "Range", rpc.RangeRequest(key=b"k", keys_only=True))
            call(channel, KV + "Put", rpc.PutRequest(key=b"k"))
        with urlopen(f"http://{server.endpoint}/metrics", timeout=60) as response:
            assert b"pyetcd_value_cache_misses_total 2\n" in response.read()
        urlopen(f"http://{server.endpoint}/livez", timeout=60).close()
        for path in ("readyz", "health"):
            with pytest.raises(HTTPError, match="503") as failure:
                urlopen(f"http://{server.endpoint}/{path}", timeout=60)
            failure.value.close()
    finally:
        server.stop()
