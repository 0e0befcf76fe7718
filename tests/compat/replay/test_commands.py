"""``pyetcd compat report``, and the errors that ``report`` and ``replay`` give before they start a server."""

from __future__ import annotations

import json
import time
import tracemalloc
from contextlib import closing
from pathlib import Path

import pytest
from pyetcd.compat.cli import main
from pyetcd.compat.replay.plan.planner import Plan
from pyetcd.compat.replay.verdict_counts import Results
from pyetcd.compat.traffic_analysis import client_identity
from pyetcd.compat.traffic_analysis.open_recording import scratch_database
from pyetcd.compat.usage_report import request_counts
from pyetcd.conformance.case_format.schema import RPCS

from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.traffic_recording.records import End, Origin
from pyetcd.traffic_recording.writer import RecordingWriter
from tests.compat.replay.recorded import DENIED, FIRST, call, failure, put, revision

HOSTILE_KEY, HOSTILE_AGENT = b"/x/\x1b[2J<img src=x>[red]\n\xff", "<script>\x1b]0;title\x07[/bold]"
SWAP = {
    "compare": [{"key": b"/shop/cart/1", "mod_revision": 5}],
    "success": [{"request_put": {"key": b"/shop/cart/1", "value": b"secret" * 100, "lease": 7}}],
    "failure": [{"request_range": {"key": b"/shop/cart/1"}}],
}


def write_recording(directory: Path, calls=(), key: bytes = b"", complete: bool = True) -> Path:
    writer = RecordingWriter(directory, key=key)
    writer.save_snapshot([b""])
    writer.start(recorder="proxy", server_version="3.7.1", revision=FIRST)
    now = time.monotonic()
    for each in calls:
        writer.calls.call(
            each.origin, now + each.began, now + each.time, each.request, each.response, each.code, each.error
        )
    if calls:
        stream = writer.calls.open_stream(Origin(RPCS["Watch.Watch"].path, "10.0.0.1:6000"), now)
        create = rpc.WatchRequest(create_request={"key": b"/shop/cart/", "range_end": b"/shop/cart0", "prev_kv": True})
        writer.calls.message(stream, now + 9, create.SerializeToString(), False)
    writer.close("the disk is full", complete=complete)
    return directory


@pytest.fixture
def recording(tmp_path: Path) -> Path:
    denied = failure("KV.Put", 1, 4, DENIED, {"key": HOSTILE_KEY})
    calls = [
        denied._replace(origin=denied.origin._replace(user="alice", user_agent=HOSTILE_AGENT)),
        call("KV.Txn", 5, 5.5, 11, SWAP, succeeded=True),
        call("KV.Txn", 6, 6.1, 11, SWAP),
        *[call("KV.Range", 7, 7.1, 11, {"key": b"/shop/cart/1", "serializable": True})] * 3,
    ]
    return write_recording(tmp_path / "traffic", calls)


def report(capsys: pytest.CaptureFixture[str], *arguments: object) -> dict:
    assert main(["report", *map(str, arguments)]) == 0
    return json.loads(capsys.readouterr().out)


def test_report_summarizes_requests_by_client_and_by_rpc(recording: Path, capsys) -> None:
    """The report also lists the most used keys, the largest requests, and the slowest requests."""
    found = report(capsys, recording, "--json", "--top=1")
    assert [(each["client"]["user"], each["requests"], each["errors"]) for each in found["clients"]] == [
        ("", 6, 0),
        ("alice", 1, 1),
    ]
    assert [(row["rpc"], row["options"], row["prefix"], row["requests"]) for row in found["usage"][:3]] == [
        ("KV.Range", ["serializable"], "/shop/cart", 3),
        ("KV.Txn", ["compare.mod_revision", "put", "put.lease", "range"], "/shop/cart", 2),
        ("Watch.Watch", ["prev_kv", "range_end"], "/shop/cart", 1),
    ]
    assert found["hottest_keys"] == [{"key": "/shop/cart/1", "reads": 4, "writes": 1}]
    assert [each["rpc"] for each in found["largest_requests"]] == ["KV.Txn"]
    assert [(each["rpc"], each["seconds"]) for each in found["slowest_requests"]] == [("KV.Put", 3.0)]


def test_directory_after_the_json_option_is_parsed_as_the_recording_to_read(recording: Path, capsys) -> None:
    """The report is printed as JSON to standard output."""
    assert report(capsys, "--json", recording)["requests"] == 7


def test_report_escapes_keys_and_user_agents(recording: Path, tmp_path: Path, capsys) -> None:
    """The report does not show values."""
    assert main(["report", str(recording)]) == 0
    terminal = capsys.readouterr().out
    assert main(["report", str(recording), f"--html={tmp_path / 'usage.html'}"]) == 0
    page = (tmp_path / "usage.html").read_text()
    assert r"/x/\x1b[2J<img src=x>[red]\n\xff" in terminal and r"<script>\x1b]0;title\x07[/bold]" in terminal
    assert "&lt;img src=x&gt;" in page and "<img" not in page and "<script" not in page
    assert not [text for text in ("\x1b", "\x07", "secret") if text in terminal + page]


def test_report_says_that_a_recording_is_empty_or_incomplete(tmp_path: Path, capsys) -> None:
    assert main(["report", str(write_recording(tmp_path / "traffic", complete=False))]) == 0
    output = capsys.readouterr().out
    assert "The recording is empty." in output and "The recording is incomplete: the disk is full." in output


def test_traffic_report_counts_every_request_even_after_it_reaches_its_memory_limits(
    tmp_path: Path, capsys, monkeypatch
) -> None:
    monkeypatch.setattr(request_counts, "MAX_PENDING_ROWS", 3)
    monkeypatch.setattr(client_identity, "MAX_CLIENTS", 2)
    reads = [call("KV.Range", 1, 2, 10, {"key": b"%d" % (n % 7 if n % 2 else 0)}) for n in range(40)]
    reads = [each._replace(origin=each.origin._replace(user_agent=str(n))) for n, each in enumerate(reads)]
    found = report(capsys, write_recording(tmp_path / "traffic", reads), "--json")
    assert found["hottest_keys"][0] == {"key": "0", "reads": 23, "writes": 0}
    assert (found["clients"][0]["client"]["host"], found["clients"][0]["requests"]) == ("(other clients)", 39)


@pytest.mark.parametrize("command", ["report", "replay"])
@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ("missing", "no recording found in missing"),
        ("encrypted", "is encrypted. Pass its key with --encryption-key-file"),
        ("encrypted --encryption-key-file other.key", "is encrypted with another key"),
        ("encrypted --encryption-key-file traffic/calls.bin", "invalid encryption key file"),
        ("traffic --json traffic/calls.bin", "would overwrite part of the recording"),
        ("traffic --json --html", "only one report can be written to standard output"),
        ("traffic --html missing/report.html", "missing/report.html: No such file or directory"),
    ],
)
def test_unusable_input_or_output_prints_a_one_line_error_and_exits_with_status_2(
    command, arguments, message, recording, monkeypatch, capsys
) -> None:
    monkeypatch.chdir(recording.parent)
    write_recording(Path("encrypted"), key=bytes(32))
    Path("other.key").write_text("ab" * 32)
    assert main([command, *arguments.split()]) == 2
    (line,) = capsys.readouterr().err.splitlines()
    assert message in line


@pytest.mark.parametrize(
    ("server", "message"),
    [
        ("http://127.0.0.1:2379", "never uses a server that is already running"),
        ("127.0.0.1:2379", "never uses a server that is already running"),
        ("etcd --config-file etcd.yaml", "must not set --config-file"),
        ("etcd -wal-dir=wal", "must not set --wal-dir"),
        ("etcd --data-dir data", "must not set --data-dir"),
        ("etcd --listen-client-urls=http://127.0.0.1:{port}", "the placeholder {data} is missing"),
        ("etcd 'open", "No closing quotation"),
    ],
)
def test_replay_rejects_an_invalid_or_unsafe_command_for_starting_the_server(
    server, message, recording, capsys
) -> None:
    """A command is unsafe if it could modify an existing etcd member."""
    assert main(["replay", str(recording), f"--server={server}"]) == 2
    assert message in capsys.readouterr().err


class Puts:
    """A recording of ``count`` puts to different keys, which is generated as it is read."""

    def __init__(self, count: int) -> None:
        self._revisions = range(FIRST + 1, FIRST + 1 + count)

    def calls(self):
        yield from (call("KV.Put", n, n + 0.5, n, {"key": b"/%d/key" % n}) for n in self._revisions)
        yield End(self._revisions.stop, True, "")

    def changes(self):
        yield from (revision(n + 0.6, put(b"/%d/key" % n, n)) for n in self._revisions)


@pytest.mark.all
def test_memory_used_to_count_requests_and_plan_a_replay_does_not_grow_with_the_recording_size(monkeypatch) -> None:
    monkeypatch.setattr(request_counts, "MAX_PENDING_ROWS", 100)

    def peak(count: int) -> int:
        tracemalloc.start()
        with closing(scratch_database()) as database:
            request_counts.Usage(database, 10).count(Puts(count).calls())
            assert sum(1 for _ in Plan(Puts(count), database, FIRST, 0, Results()).steps()) == count
        size = tracemalloc.get_traced_memory()[1]
        tracemalloc.stop()
        return size

    smaller, larger = peak(2500), peak(5000)  # Python's free lists are full after 2,000 requests.
    assert larger - smaller < 2500 * 16
