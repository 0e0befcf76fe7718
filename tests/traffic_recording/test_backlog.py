"""The writer keeps up with large responses, and names the true cause if a recording cannot fit."""

from pyetcd.traffic_recording.reader import Recording
from pyetcd.traffic_recording.records import Origin
from pyetcd.traffic_recording.writer import URGENT_BYTES, RecordingWriter
from tests.clusters.cluster import eventually


def test_large_backlog_is_written_uncompressed_before_the_snapshot_is_complete(tmp_path):
    writer, pieces = RecordingWriter(tmp_path), [b"a" * URGENT_BYTES, b"b"]
    writer.calls.large_call(Origin("/etcdserverpb.KV/Range"), 0, 0, b"", pieces)
    assert eventually(lambda: writer.size > URGENT_BYTES)
    writer.start(recorder="server", server_version="3.7.1", revision=1)
    writer.close("stopped")
    call, end = Recording(tmp_path).calls()
    assert call.response == b"".join(pieces) and end.complete


def test_recording_fails_if_the_snapshot_exceeds_the_size_limit(tmp_path):
    writer = RecordingWriter(tmp_path, max_bytes=10_000)
    writer.save_snapshot([bytes(20_000)])
    writer.start(recorder="server", server_version="3.7.1", revision=1)
    writer.close("stopped")
    assert writer.has_failed and "the snapshot of" in writer.end_reason
