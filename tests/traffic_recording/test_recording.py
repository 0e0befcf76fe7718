"""A recording returns what was written, survives being cut off anywhere, and never contains a password or a token."""

from __future__ import annotations

import errno
import json
import os
import random
import threading
from pathlib import Path

import pytest

from pyetcd.command_line.quantities import parse_size
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.pb.kv_pb2 import Event, KeyValue
from pyetcd.traffic_recording import writer as writing
from pyetcd.traffic_recording.reader import INTERRUPTED, Recording
from pyetcd.traffic_recording.records import (
    NO_STATUS,
    End,
    FinalHash,
    Origin,
    Poll,
    RecordingError,
    Revision,
    StreamClosed,
    StreamMessage,
    StreamOpened,
    UnaryCall,
    Undecoded,
)
from pyetcd.traffic_recording.writer import SIZE_LIMIT, RecordingWriter

KEY = bytes(range(32))
PUT = Origin("/etcdserverpb.KV/Put", "10.0.0.1:4711", "alice", "token", "grpc-go/1.70", require_leader=True)
WATCH = Origin("/etcdserverpb.Watch/Watch", "10.0.0.2:4712", protocol="json")
AUTH = "/etcdserverpb.Auth/"


def started(directory: Path, **options) -> RecordingWriter:
    writer = RecordingWriter(directory, **options)
    writer.save_snapshot([b"snapshot ", b"", b"data"])
    writer.start(recorder="proxy", server_version="3.7.1", revision=4)
    return writer


def events(*revisions: int) -> bytes:
    changes = [Event(kv=KeyValue(key=b"k", value=b"private", mod_revision=each)) for each in revisions]
    return rpc.WatchResponse(events=changes).SerializeToString()


def write_blocks(directory: Path, count: int, **options) -> None:
    writer = started(directory, **options)
    for number in range(count):
        writer.calls.call(PUT, 1, 2, b"%d" % number, b"")
        writer.calls.flush()
    writer.close("done")


def stored(directory: Path) -> bytes:
    return b"".join(path.read_bytes() for path in directory.iterdir())


@pytest.mark.parametrize("compress", [False, True])
@pytest.mark.parametrize("key", [b"", KEY], ids=["plain", "encrypted"])
def test_every_kind_of_record_is_read_as_it_was_written(tmp_path: Path, key: bytes, compress: bool) -> None:
    writer = started(tmp_path, key=key, compress=compress)
    recording = Recording(tmp_path, key)
    clock = recording.manifest.clock
    writer.calls.call(PUT, clock + 1, clock + 2, b"private", b"response")
    stream = writer.calls.open_stream(WATCH, clock + 3)
    writer.calls.flush()
    writer.calls.message(stream, clock + 4, b"create", False)
    writer.calls.message(stream, clock + 5, b"event", True)
    writer.calls.call(WATCH, clock + 1, clock + 6, b"request", b"ignored", 11, "compacted")
    writer.calls.close_stream(stream, clock + 7, NO_STATUS)
    writer.calls.undecoded(clock + 8, "client", "TLS")
    writer.changes.events(clock + 1, events(5, 5, 6))
    writer.changes.poll(clock + 3, clock + 2, revision=6, compacted=2, auth_revision=9, granted={7: 60}, ended=[8])
    writer.changes.final_hash(clock + 4, revision=6, compacted=2, hash=99)
    writer.close("done")

    at = pytest.approx
    assert list(recording.calls()) == [
        UnaryCall(at(2), at(1), PUT, b"private", b"response", 0, ""),
        StreamOpened(at(3), stream, WATCH),
        StreamMessage(at(4), stream, False, b"create"),
        StreamMessage(at(5), stream, True, b"event"),
        UnaryCall(at(6), at(1), WATCH, b"request", b"", 11, "compacted"),
        StreamClosed(at(7), stream, NO_STATUS, ""),
        Undecoded(at(8), "client", "TLS"),
        End(at(8), True, "done"),
    ]
    assert list(recording.changes()) == [
        Revision(at(1), 5, list(rpc.WatchResponse.FromString(events(5, 5)).events)),
        Revision(at(1), 6, list(rpc.WatchResponse.FromString(events(6)).events)),
        Poll(at(3), at(2), 6, 2, 9, {7: 60}, [8]),
        FinalHash(at(4), 6, 2, 99),
        End(at(4), True, "done"),
    ]
    with recording.snapshot() as snapshot:
        assert snapshot.read_bytes() == b"snapshot data"
    assert not key or not any(text in stored(tmp_path) for text in (b"private", b"snapshot", b"alice"))


def test_files_and_new_directory_are_private_to_their_owner(tmp_path: Path) -> None:
    write_blocks(tmp_path / "new", 1)
    assert [path.stat().st_mode & 0o77 for path in (tmp_path / "new", *(tmp_path / "new").iterdir())] == [0] * 5


@pytest.mark.parametrize("key", [b"", KEY], ids=["plain", "encrypted"])
def test_recording_truncated_at_any_byte_yields_its_earlier_records_and_is_reported_as_incomplete(
    tmp_path: Path, key: bytes
) -> None:
    write_blocks(tmp_path, 3, key=key)
    recording, path = Recording(tmp_path, key), tmp_path / "calls.bin"
    whole, counts = list(recording.calls()), set()
    for size in range(path.stat().st_size - 1, 48, -1):
        os.truncate(path, size)
        *records, end = recording.calls()
        assert records == whole[: len(records)] and end[1:] == (False, INTERRUPTED)
        counts.add(len(records))
    assert counts == {0, 1, 2, 3}


def test_any_changed_byte_is_reported_as_corruption_or_as_an_incomplete_recording(tmp_path: Path) -> None:
    write_blocks(tmp_path, 2, key=KEY)
    recording, path = Recording(tmp_path, KEY), tmp_path / "calls.bin"
    whole = path.read_bytes()
    for offset in range(len(whole)):
        path.write_bytes(whole[:offset] + bytes([whole[offset] ^ 1]) + whole[offset + 1 :])
        try:
            assert not list(recording.calls())[-1].complete
        except RecordingError as problem:
            assert "calls.bin is corrupt" in str(problem)


def test_missing_revision_is_reported_as_corruption(tmp_path: Path) -> None:
    writer = started(tmp_path)
    writer.changes.events(0, events(5, 7))
    writer.close("done")
    with pytest.raises(RecordingError, match="expected revision 6, found revision 7"):
        list(Recording(tmp_path).changes())


@pytest.mark.parametrize(
    ("written", "given", "message"),
    [(KEY, b"", "is encrypted. Pass"), (KEY, bytes(32), "with another key"), (b"", KEY, "is not encrypted")],
)
def test_opening_a_recording_with_a_wrong_or_missing_encryption_key_fails(
    tmp_path: Path, written: bytes, given: bytes, message: str
) -> None:
    write_blocks(tmp_path, 0, key=written)
    with pytest.raises(RecordingError, match=message):
        Recording(tmp_path, given)


@pytest.mark.parametrize(("change", "message"), [({"format": 2}, "Upgrade pyetcd"), ({"revision": 9}, "is corrupt")])
def test_recording_is_rejected_if_its_manifest_has_a_newer_format_or_was_modified(
    tmp_path: Path, change: dict[str, int], message: str
) -> None:
    write_blocks(tmp_path, 0)
    manifest = tmp_path / "recording.json"
    manifest.write_text(json.dumps(json.loads(manifest.read_text()) | change))
    with pytest.raises(RecordingError, match=message):
        Recording(tmp_path)


def test_recording_into_a_nonempty_directory_is_rejected_and_leaves_the_directory_unchanged(tmp_path: Path) -> None:
    (tmp_path / "snapshot.db").write_text("mine")
    with pytest.raises(RecordingError, match="not empty"):
        RecordingWriter(tmp_path)
    assert stored(tmp_path) == b"mine"
    with pytest.raises(RecordingError, match="no recording found"):
        Recording(tmp_path)


def test_recording_that_never_started_leaves_an_empty_directory(tmp_path: Path) -> None:
    writer = RecordingWriter(tmp_path)
    writer.save_snapshot([b"data"])
    writer.close("failed", complete=False)
    assert not list(tmp_path.iterdir())


def test_passwords_and_tokens_are_not_written(tmp_path: Path) -> None:
    writer = started(tmp_path, compress=False)
    login = rpc.AuthenticateRequest(name="alice", password="SECRET").SerializeToString()
    token = rpc.AuthenticateResponse(token="SECRET").SerializeToString()
    add = rpc.AuthUserAddRequest(name="bob", hashedPassword="SECRET").SerializeToString()
    change = rpc.AuthUserChangePasswordRequest(name="bob", password="SECRET").SerializeToString()
    writer.calls.call(Origin(AUTH + "Authenticate"), 0, 0, login, token)
    writer.calls.call(Origin(AUTH + "UserAdd"), 0, 0, add + b"\x7a\x06SECRET", b"")
    writer.calls.call(Origin(AUTH + "UserChangePassword"), 0, 0, change, b"", 3, "invalid value SECRET")
    writer.calls.call(Origin(AUTH + "Authenticate"), 0, 0, login + b"\xff", b"")
    writer.calls.call(Origin("/other.Service/Login"), 0, 0, login, token)
    for path in (AUTH + "Authenticate", "/etcdserverpb.Maintenance/Snapshot"):
        writer.calls.message(writer.calls.open_stream(Origin(path), 0), 0, token, True)
    writer.close("done")

    assert b"SECRET" not in stored(tmp_path)
    first, second, *_ = Recording(tmp_path).calls()
    assert rpc.AuthenticateRequest.FromString(first.request) == rpc.AuthenticateRequest(name="alice", password="*")
    assert rpc.AuthUserAddRequest.FromString(second.request) == rpc.AuthUserAddRequest(name="bob", hashedPassword="*")


def test_recording_drops_requests_but_keeps_watch_events_after_reaching_its_size_limit(
    tmp_path: Path,
) -> None:
    writer, values = started(tmp_path, max_bytes=50_000), random.Random(1)
    for number in range(500):
        writer.calls.call(PUT, 0, 0, b"%d" % number, values.randbytes(200))
    writer.changes.events(0, events(5))
    writer.close("stopped")

    *calls, end = Recording(tmp_path).calls()
    assert 40_000 < len(stored(tmp_path)) <= 50_000
    assert [int(call.request) for call in calls] == list(range(len(calls)))
    assert end[1:] == (True, SIZE_LIMIT)
    assert next(Recording(tmp_path).changes()).revision == 5


def test_full_disk_ends_the_recording_without_raising_an_exception(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    writer, write, room = started(tmp_path, compress=False), os.write, 1000

    def write_until_full(descriptor: int, data: bytes) -> int:
        nonlocal room
        if not room:
            raise OSError(errno.ENOSPC, "No space left on device")
        written = write(descriptor, data[:room])
        room -= written
        return written

    with monkeypatch.context() as patch:
        patch.setattr(writing.os, "write", write_until_full)
        for number in range(10):
            writer.calls.call(PUT, 0, 0, b"%d" % number, b"")
            writer.calls.flush()
        writer.close("stopped")

    *calls, end = Recording(tmp_path).calls()
    assert writer.has_failed and writer.end_reason == f"cannot write {tmp_path}/calls.bin: No space left on device"
    assert [call.request for call in calls] == [b"0", b"1", b"2"] and not end.complete


def test_stalled_disk_ends_the_recording_without_blocking(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    writer, write, recovered = started(tmp_path), os.write, threading.Event()
    monkeypatch.setattr(writing, "MAX_QUEUED_BYTES", 1000)
    monkeypatch.setattr(writing.os, "write", lambda *arguments: recovered.wait() and write(*arguments))
    for number in range(20):
        writer.calls.call(PUT, 0, 0, b"%d" % number, b"")
        writer.calls.flush()
    recovered.set()
    writer.close("stopped")

    *calls, end = Recording(tmp_path).calls()
    assert not end.complete and "too slow" in end.reason
    assert 0 < len(calls) < 20 and [int(call.request) for call in calls] == list(range(len(calls)))


def test_size_parser_accepts_decimal_and_binary_units_and_rejects_invalid_sizes() -> None:
    assert [parse_size(each) for each in ("7", "2k", "1.5MB", "10G", "2GiB")] == [7, 2000, 1_500_000, 10**10, 2 << 30]
    for text in ("", "-1", "G", "1X", "1e3"):
        with pytest.raises(ValueError, match="invalid size"):
            parse_size(text)
