"""``--record-dir``: the recording has what clients sent and received, and its failures do not affect clients."""

from __future__ import annotations

import errno
import gc
import os
import threading
from pathlib import Path
from typing import Any

import pytest

from pyetcd.launch.program import NotReady
from pyetcd.pb import lock_pb2
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.server.datadir.state_at_revision import key_rows
from pyetcd.server.traffic_capture import free_space_check, recorder
from pyetcd.server.traffic_capture.request_capture import CapturedCall
from pyetcd.testing import Etcd, EtcdCluster
from pyetcd.traffic_recording import writer
from pyetcd.traffic_recording.reader import Recording
from pyetcd.traffic_recording.records import (
    NO_STATUS,
    Origin,
    Poll,
    Revision,
    StreamClosed,
    StreamMessage,
    UnaryCall,
    Undecoded,
)
from tests.clusters.cluster import eventually
from tests.clusters.raw_requests import OK, call
from tests.server.traffic_capture.traffic import PASSWORD, log_in, post, watching
from tests.servers import Server, command_under_test
from tests.upstream_tools import require_raft_extension


@pytest.fixture
def directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture) -> Path:
    monkeypatch.setattr(recorder, "TICK_SECONDS", 0.01)
    caplog.set_level("INFO")
    return tmp_path / "recording"


def records(directory: Path, kind: type, key: bytes = b"") -> list[Any]:
    recording = Recording(directory, key)
    return [each for each in (*recording.calls(), *recording.changes()) if isinstance(each, kind)]


def put(etcd: Any, key: bytes = b"a", value: bytes = b"1", metadata: Any = ()) -> bytes:
    status, response = call(etcd.endpoint, "KV/Put", rpc.PutRequest(key=key, value=value), metadata)
    assert status == OK
    return response


def test_unary_requests_are_recorded_with_the_exact_response_that_the_client_received(directory: Path) -> None:
    large, everything = os.urandom(100_000), rpc.RangeRequest(key=b"\0", range_end=b"\0")
    with Etcd(flags=[f"--record-dir={directory}"]) as etcd:
        responses = [put(etcd, b"a", large), put(etcd, b"b", large), call(etcd.endpoint, "KV/Range", everything)[1]]
        _, error = call(etcd.endpoint, "KV/Range", rpc.RangeRequest(key=b"a", revision=99))
        assert len(post(etcd, "kv/range", {"key": "AA==", "range_end": "AA=="}, {"User-Agent": "curl"})["kvs"]) == 2
    *succeeded, failed, gateway = records(directory, UnaryCall)
    assert [each.response for each in succeeded] == responses
    assert succeeded[0].request == rpc.PutRequest(key=b"a", value=large).SerializeToString()
    assert succeeded[0].origin.user_agent.startswith("grpc-python") and succeeded[0].origin.member == etcd.endpoint
    assert (failed.code, failed.error) == (11, error)
    assert (gateway.origin.protocol, gateway.origin.user_agent, gateway.response) == ("json", "curl", responses[2])
    assert [(each.revision, each.events[0].kv.key) for each in records(directory, Revision)] == [(2, b"a"), (3, b"b")]
    assert list(Recording(directory).calls())[-1][1:] == (True, "the server stopped")


def test_stream_is_recorded_until_its_client_cancels_it(directory: Path) -> None:
    with Etcd(flags=[f"--record-dir={directory}"]) as etcd:
        with watching(etcd, b"a") as responses:
            put(etcd)
            event = next(responses)
        eventually(lambda: (directory / "recording.json").exists() and records(directory, StreamClosed))
    request, created, response = records(directory, StreamMessage)
    assert rpc.WatchRequest.FromString(request.body).create_request.key == b"a"
    assert (request.is_response, created.is_response, response.body) == (False, True, event)
    assert [each.code for each in records(directory, StreamClosed)] == [NO_STATUS]


@pytest.mark.all
def test_timed_out_lock_request_is_recorded_and_removed_from_the_lock_queue(directory: Path) -> None:
    with Etcd(flags=[f"--record-dir={directory}"]) as etcd:
        for lease, expected in ((1, OK), (2, "DEADLINE_EXCEEDED")):
            call(etcd.endpoint, "Lease/LeaseGrant", rpc.LeaseGrantRequest(ID=lease, TTL=600))
            request, seconds = lock_pb2.LockRequest(name=b"lock", lease=lease), 60 if expected == OK else 0.5
            assert call(etcd.endpoint, "v3lockpb.Lock/Lock", request, seconds=seconds)[0] == expected
        eventually(lambda: etcd.client().count("lock/") == 1)
    first, *second = (each.code for each in records(directory, UnaryCall) if each.origin.path.endswith("/Lock"))
    assert first == 0 and second in ([NO_STATUS], [4], [])  # On a busy machine, the deadline can pass in the client.


@pytest.mark.all
def test_captured_requests_are_freed_without_the_garbage_collector(
    directory: Path, request: pytest.FixtureRequest
) -> None:
    gc.collect()
    gc.disable()
    request.addfinalizer(gc.enable)
    with Etcd(flags=[f"--record-dir={directory}", f"--access-log={directory}.log", "--metrics=extensive"]) as etcd:
        with watching(etcd, b"a"):
            put(etcd, value=bytes(100_000))
        call(etcd.endpoint, "KV/Range", rpc.RangeRequest(key=b"a", range_end=b"b"))
        call(etcd.endpoint, "KV/Range", rpc.RangeRequest(key=b"a", revision=99))
        post(etcd, "kv/range", {"key": "YQ=="}, {})
        eventually(lambda: not any(issubclass(type(each), CapturedCall) for each in gc.get_objects()))


def test_recording_begins_with_the_existing_keys_and_leases(directory: Path, tmp_path: Path) -> None:
    with Etcd(tmp_path / "data") as etcd:
        put(etcd)
        call(etcd.endpoint, "Lease/LeaseGrant", rpc.LeaseGrantRequest(ID=7, TTL=600))
    with Etcd(tmp_path / "data", flags=[f"--record-dir={directory}"]) as etcd:
        put(etcd, b"later")
        call(etcd.endpoint, "Lease/LeaseRevoke", rpc.LeaseRevokeRequest(ID=7))
        call(etcd.endpoint, "KV/Compact", rpc.CompactionRequest(revision=3))
    with Recording(directory).snapshot() as snapshot:
        assert [kv.key for _, kv in key_rows(snapshot)] == [b"a"]
    polls = records(directory, Poll)
    assert (polls[0].revision, polls[0].granted, polls[-1].compacted) == (2, {7: 600}, 3)
    assert [lease for poll in polls for lease in poll.ended] == [7]


def test_write_that_changes_many_keys_is_recorded_as_one_complete_revision(directory: Path) -> None:
    """The server applies such a write in several steps."""
    with Etcd(flags=[f"--record-dir={directory}", "--max-txn-ops=2000"]) as etcd:
        puts = [rpc.RequestOp(request_put=rpc.PutRequest(key=b"%04d" % number)) for number in range(1200)]
        call(etcd.endpoint, "KV/Txn", rpc.TxnRequest(success=puts))
        call(etcd.endpoint, "KV/DeleteRange", rpc.DeleteRangeRequest(key=b"0", range_end=b"9"))
        put(etcd)
    assert [(len(each.events), each.events[-1].type) for each in records(directory, Revision)] == [
        (1200, 0),
        (1200, 1),
        (1, 0),
    ]


def test_recording_ends_just_before_the_first_gap_in_revisions(
    directory: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """A member misses revisions when it installs a snapshot from the leader."""
    with Etcd(flags=[f"--record-dir={directory}"]) as etcd:
        put(etcd)
        hub = etcd._running.parts.member.hub
        listener, hub.listener = hub.listener, None
        put(etcd)
        hub.listener = listener
        put(etcd)
        eventually(lambda: "missed changes" in caplog.text)
    assert [each.revision for each in records(directory, Revision)] == [2]


@pytest.mark.all
def test_recording_on_one_member_includes_changes_that_clients_made_through_other_members(directory: Path) -> None:
    """All members have the same flags, so only the member that claims the directory records."""
    require_raft_extension()
    with EtcdCluster(3, flags=[f"--record-dir={directory}"]) as cluster:
        for member in cluster.members:
            put(member)
        for member in cluster.members:
            call(member.endpoint, "KV/Range", rpc.RangeRequest(key=b"a"))
    assert [each.origin.path.rpartition("/")[2] for each in records(directory, UnaryCall)] == ["Put", "Range"]
    assert [each.revision for each in records(directory, Revision)] == [2, 3, 4]


@pytest.mark.all
def test_server_process_finishes_writing_the_recording_and_the_access_log_on_sigterm(directory: Path) -> None:
    """Only a server process can be the mypyc build, which checks the types of the wrapped requests."""
    flags = [f"--record-dir={directory}", f"--access-log={directory}.log"]
    with Server(command_under_test(), directory.with_name("server"), flags) as server:
        with watching(server, b"a") as responses:
            put(server, value=bytes(100_000))
            next(responses)
        call(server.endpoint, "KV/Range", rpc.RangeRequest(key=b"a", range_end=b"b"))
        call(server.endpoint, "KV/Range", rpc.RangeRequest(key=b"a", revision=99))
        post(server, "kv/range", {"key": "YQ=="}, {})
        server.stop()
    assert [each.code for each in records(directory, UnaryCall)] == [0, 0, 11, 0]
    assert len(records(directory, Revision)) == 1 and list(Recording(directory).changes())[-1].complete
    assert len(Path(f"{directory}.log").read_text().splitlines()) == 6


@pytest.mark.parametrize("is_encrypted", [False, True])
def test_users_are_recorded_but_passwords_and_tokens_are_not(directory: Path, is_encrypted: bool) -> None:
    key, key_file = os.urandom(32) if is_encrypted else b"", directory.with_name("key")
    key_file.write_text(key.hex())
    flags = [f"--record-dir={directory}", *([f"--record-encryption-key-file={key_file}"] if key else [])]
    with Etcd(password=PASSWORD, flags=flags) as etcd:
        token = log_in(etcd)
        put(etcd, b"a", b"visible value", token)
        post(etcd, "auth/user/add", {"name": "new", "password": PASSWORD}, {"Authorization": token[0][1]})
        call(etcd.endpoint, "KV/Range", rpc.RangeRequest(key=b"a"), (("token", "invalid"),))
    users = [(each.origin.user, each.origin.credential) for each in records(directory, UnaryCall, key)[-4:]]
    assert users == [("", ""), ("root", "token"), ("root", "token"), ("", "token")]
    written = b"".join(path.read_bytes() for path in directory.iterdir())
    assert PASSWORD.encode() not in written and token[0][1].encode() not in written
    assert (b"visible value" in written) != is_encrypted


def test_user_name_from_a_client_certificate_is_recorded(directory: Path) -> None:
    with Etcd(tls=True, flags=["--client-cert-auth", f"--record-dir={directory}"]) as etcd:
        etcd.client().put("a", "1")
    origin = records(directory, UnaryCall)[-1].origin
    assert origin.user and origin.credential == "certificate"


@pytest.mark.parametrize(("flag", "reason"), [("--record-duration=1ms", "time"), ("--record-max-size=500k", "size")])
def test_recording_ends_at_its_time_or_size_limit_without_interrupting_open_streams(
    directory: Path, caplog: pytest.LogCaptureFixture, flag: str, reason: str
) -> None:
    with Etcd(flags=[f"--record-dir={directory}", flag]) as etcd, watching(etcd, b"a") as responses:
        if reason == "size":
            put(etcd, b"large", value=bytes(600_000))
        eventually(lambda: "the recording is complete" in caplog.text)
        put(etcd)
        assert rpc.WatchResponse.FromString(next(responses)).events
        assert list(Recording(directory).calls())[-1][1:] == (True, f"the recording reached its {reason} limit")
    assert not records(directory, UnaryCall)


@pytest.mark.parametrize("problem", ["No space left on device", "too slow", "almost full"])
def test_client_requests_still_succeed_after_a_full_or_slow_disk_stops_the_recording(
    directory: Path, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch, problem: str
) -> None:
    write, resumed = writer._File.write, threading.Event()

    def faulty_write(file: Any, data: bytes) -> int:
        if problem != "too slow":
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        resumed.wait()
        return write(file, data)

    with Etcd(directory.with_name("data"), flags=[f"--record-dir={directory}"]) as etcd:
        put(etcd)
        eventually(lambda: (directory / "recording.json").exists() and records(directory, UnaryCall))
        if problem == "almost full":
            monkeypatch.setattr(free_space_check, "RESERVED_BYTES", 1 << 62)
        else:
            monkeypatch.setattr(writer._File, "write", faulty_write)
        if problem == "too slow":
            monkeypatch.setattr(writer, "MAX_QUEUED_BYTES", 1000)
        try:
            for _ in range(4):
                put(etcd, value=bytes(1_100_000))
        finally:
            resumed.set()
        eventually(lambda: "the recording ended early" in caplog.text)
        put(etcd)
    assert problem in caplog.text
    assert records(directory, UnaryCall) and not list(Recording(directory).calls())[-1].complete


def test_restarted_server_serves_requests_without_overwriting_the_earlier_recording(
    directory: Path, caplog: pytest.LogCaptureFixture
) -> None:
    with Etcd(flags=[f"--record-dir={directory}"]) as etcd:
        put(etcd)
        etcd.stop()
        etcd.start()
        put(etcd)
    assert recorder.NOT_RECORDING in caplog.text and "the directory is not empty" in caplog.text
    assert len(records(directory, UnaryCall)) == 1


def test_recording_does_not_start_if_its_initial_snapshot_would_fill_the_data_disk(
    directory: Path, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(free_space_check, "RESERVED_BYTES", 1 << 62)
    with Etcd(directory.with_name("data"), flags=[f"--record-dir={directory}"]) as etcd:
        put(etcd)
    assert recorder.NOT_RECORDING in caplog.text and not list(directory.iterdir())


def test_startup_fails_if_the_encryption_key_for_the_recording_is_missing(directory: Path) -> None:
    flags = [f"--record-dir={directory}", f"--record-encryption-key-file={directory}.key"]
    with pytest.raises(NotReady, match="cannot use --record-encryption-key-file"), Etcd(flags=flags):
        pass
    assert not directory.exists()


def test_recorder_frees_the_memory_reserved_for_a_large_response_that_is_never_sent(
    directory: Path,
) -> None:
    recording, origin = writer.RecordingWriter(directory), Origin("/etcdserverpb.KV/Range")
    recording.start(recorder="server", server_version="3.7.1", revision=1)
    sink = recorder.RecordingSink(recording.calls)
    unread = sink.large_call(origin, 0.0, b"first", recorder.MAX_RESPONSE_BYTES, iter(()))
    assert list(sink.large_call(origin, 0.0, b"second", 2, iter((b"a", b"b")))) == [b"a", b"b"]
    del unread
    assert list(sink.large_call(origin, 0.0, b"third", 2, iter((b"a", b"b")))) == [b"a", b"b"]
    recording.close("done")
    assert len(records(directory, Undecoded)) == 1
    assert [each[3:6] for each in records(directory, UnaryCall)] == [(b"first", b"", NO_STATUS), (b"third", b"ab", 0)]
