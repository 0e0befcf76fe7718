"""``--access-log``: one line for each request, without values or secrets, and without any effect on clients."""

from __future__ import annotations

import errno
import json
import os
from datetime import datetime
from pathlib import Path
from typing import Any

import pytest

from pyetcd.launch.program import NotReady
from pyetcd.operations.logs import background_writer
from pyetcd.operations.logs.background_writer import NOT_READ, BackgroundFile
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.server.traffic_capture import free_space_check
from pyetcd.testing import Etcd
from tests.clusters.cluster import eventually
from tests.clusters.raw_requests import OK, call
from tests.doc_pages import blocks
from tests.server.traffic_capture.traffic import PASSWORD, log_in, post, watching


@pytest.fixture
def path(tmp_path: Path) -> Path:
    return tmp_path / "access.log"


def lines(path: Path) -> list[dict[str, Any]]:
    return [json.loads(line) for line in path.read_text().splitlines()]


@pytest.mark.parametrize("also_records", [False, True])
def test_access_log_lines_include_user_name_and_key_and_status_but_no_values_or_secrets(
    path: Path, also_records: bool
) -> None:
    flags = [f"--access-log={path}", *([f"--record-dir={path}.recording"] if also_records else [])]
    put = rpc.PutRequest(key=b'new\n"line"\xff', value=b"private" * 20_000)
    with Etcd(password=PASSWORD, flags=flags) as etcd:
        token = log_in(etcd)
        call(etcd.endpoint, "Auth/Authenticate", rpc.AuthenticateRequest(name=PASSWORD, password="root"))
        call(etcd.endpoint, "KV/Txn", rpc.TxnRequest(success=[rpc.RequestOp(request_put=put)]), token)
        _, response = call(etcd.endpoint, "KV/Range", rpc.RangeRequest(key=b"a", range_end=b"z"), token)
        call(etcd.endpoint, "KV/Put", rpc.PutRequest(key=b"k" * 2000), (("token", "invalid"),))
        post(etcd, "kv/deleterange", {"key": "YQ=="}, {"Authorization": token[0][1]})
    found = lines(path)
    assert [(each["rpc"].rpartition("/")[2], each["user"], each.get("key"), each["status"]) for each in found] == [
        ("Authenticate", "root", None, "OK"),
        ("Authenticate", "", None, "InvalidArgument"),
        ("Txn", "root", 'new\n"line"\\xff', "OK"),
        ("Range", "root", "a", "OK"),
        ("Put", "", "k" * 1024, "Unauthenticated"),
        ("DeleteRange", "root", "a", "OK"),
    ]
    assert (found[3]["range_end"], found[3]["response_bytes"], found[5]["protocol"]) == ("z", len(response), "json")
    assert list(found[3]) == list(json.loads(blocks("guides/monitoring.md", "json")[0]))
    assert datetime.fromisoformat(found[3]["time"]).tzname() == "UTC" and found[3]["client"].startswith("127.0.0.1:")
    assert not [secret for secret in ("private", PASSWORD, token[0][1]) if secret in path.read_text()]
    assert path.stat().st_mode & 0o777 == 0o600


def test_watch_is_logged_when_it_is_requested_and_when_its_stream_ends(path: Path) -> None:
    with Etcd(flags=[f"--access-log={path}"]) as etcd:
        with watching(etcd, b"a"):
            eventually(lambda: lines(path))
        eventually(lambda: len(lines(path)) == 2)
    assert [(each["key"], each["status"], each["response_bytes"] > 0) for each in lines(path)] == [
        ("a", "Requested", False),
        ("a", "Canceled", True),
    ]


def test_startup_fails_if_the_access_log_cannot_be_opened(tmp_path: Path) -> None:
    with pytest.raises(NotReady, match="cannot open --access-log"), Etcd(flags=[f"--access-log={tmp_path}"]):
        pass


def test_access_log_drops_lines_with_a_warning_while_the_data_disk_is_almost_full(
    path: Path, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(free_space_check, "RESERVED_BYTES", 1 << 62)
    with Etcd(path.with_name("data"), flags=[f"--access-log={path}"]) as etcd:
        assert call(etcd.endpoint, "KV/Put", rpc.PutRequest(key=b"a"))[0] == OK
    assert not lines(path) and "dropped access log lines" in caplog.text and free_space_check.ALMOST_FULL in caplog.text


def write_lines(file: BackgroundFile, count: int, timeout: float = 60) -> None:
    file.start()
    for number in range(count):
        file.add(f"{number:099d}\n")
    file.close(timeout)


def test_rotation_loses_no_lines_and_keeps_each_file_within_the_size_limit(path: Path) -> None:
    write_lines(BackgroundFile(str(path), 1000, 0), 205)
    files = [each.read_text() for each in path.parent.iterdir()]
    assert max(map(len, files)) == 1000
    assert sorted(int(line) for text in files for line in text.split()) == list(range(205))


def test_rotation_deletes_old_files_when_there_are_more_than_the_configured_number(path: Path) -> None:
    write_lines(BackgroundFile(str(path), 1000, 2), 50)
    eventually(lambda: len(list(path.parent.iterdir())) == 3)


def test_access_log_is_not_rotated_if_its_path_is_a_symbolic_link(path: Path) -> None:
    path.symlink_to("target")
    write_lines(BackgroundFile(str(path), 1000, 2), 50)
    assert path.is_symlink() and len(path.read_text()) == 5000


def test_lines_are_dropped_and_counted_instead_of_blocking_when_writes_to_the_log_file_stall(
    path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(background_writer, "MAX_QUEUED_BYTES", 2000)
    os.mkfifo(path)  # Opening a pipe blocks until the pipe has a reader.
    file = BackgroundFile(str(path), 1000, 2)
    write_lines(file, 100, timeout=0)
    assert file.dropped() == (100, NOT_READ)
    assert len(path.read_text().split()) == 30


def test_full_disk_leaves_no_partial_line_and_logging_resumes(path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    file, write = BackgroundFile(str(path), 0, 0), os.write
    descriptor = file.open()._descriptor

    def write_to_small_disk(number: int, data: bytes) -> int:
        if number != descriptor or b"!" not in data:
            return write(number, data)
        if data.startswith(b"!"):
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        return write(number, data.partition(b"!")[0])

    monkeypatch.setattr(os, "write", write_to_small_disk)
    for line in ("first\n", "cut!off\n", "last\n"):
        file.add(line)
        file.flush()
    write_lines(file, 0)
    assert (path.read_text(), file.dropped()) == ("first\nlast\n", (1, "No space left on device"))
