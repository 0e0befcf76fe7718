"""The contents of log lines about slow and failed requests."""

from __future__ import annotations

import json
import os
from pathlib import Path
from typing import Any

import pytest

from pyetcd.errors import Compacted, LeaseNotFound
from pyetcd.member.latency_metrics import RequestTimings
from pyetcd.member.proposal import Proposal
from pyetcd.operations.logs.logger import Level, Logger, LogOutput
from pyetcd.operations.request_telemetry.request_format import entry_text, message_text, put_text, txn_text
from pyetcd.operations.request_telemetry.request_log import ApplyLogger, TraceLogger
from pyetcd.pb import mirror_pb2
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.state.apply.result import ApplyResult

pytestmark = pytest.mark.usefixtures("process_exit")


class Log:
    def __init__(self, path: Path) -> None:
        self._path = path
        self.log = Logger(LogOutput([os.open(path, os.O_WRONLY | os.O_CREAT)]), Level.INFO)

    @property
    def records(self) -> list[dict[str, Any]]:
        return [json.loads(line) for line in self._path.read_text().splitlines()]


@pytest.fixture
def log(tmp_path: Path) -> Log:
    return Log(tmp_path / "log")


# -- request formatting -------------------------------------------------------------------------------------------


def test_logged_request_hides_values_and_escapes_keys() -> None:
    put = rpc.PutRequest(key=b'\x00\n"\xff\xc3\xa4', value=b"secret", lease=7, prev_kv=True)
    assert put_text(put) == 'key:"\\000\\n\\"\\377ä" value_size:6 lease:7 prev_kv:true '
    assert message_text(rpc.RangeRequest(key=b"\x00\xff", count_only=True)) == 'key:"\\x00\\xff"  count_only:true'


def test_transaction_is_formatted_with_values_hidden() -> None:
    compares = [
        rpc.Compare(result="EQUAL", target="VALUE", key=b"k", value=b"secret"),
        rpc.Compare(result="GREATER", target="MOD", key=b"k", mod_revision=5),
    ]
    inner = rpc.TxnRequest(success=[rpc.RequestOp(request_put=rpc.PutRequest(key=b"a", value=b"secret"))])
    request = rpc.TxnRequest(
        compare=compares,
        success=[rpc.RequestOp(request_txn=inner)],
        failure=[rpc.RequestOp(request_range=rpc.RangeRequest(key=b"b"))],
    )
    assert txn_text(request) == (
        'compare:<target:VALUE key:"k" value_size:6  result:GREATER  target:MOD  key:"k"  mod_revision:5> '
        'success:<request_txn:<compare:<> success:<request_put:<key:"a" value_size:6 >> failure:<>>> '
        'failure:<request_range:{key:"b"}>'
    )


def test_raft_entries_are_formatted_with_passwords_hidden() -> None:
    password = rpc.AuthUserAddRequest(name="anna", hashedPassword="secret")
    assert entry_text("auth_user_add", password) == "header:<> auth_user_add:<name:anna>"
    grant = rpc.LeaseGrantRequest(TTL=5, ID=-1)
    assert entry_text("lease_grant", grant, 3) == "header:<ID:3> lease_grant:<ttl:5-second id:ffffffffffffffff>"
    assert entry_text("compaction", rpc.CompactionRequest(revision=3)) == "header:{}  compaction:{revision:3}"


# -- log lines ----------------------------------------------------------------------------------------------------


def test_slow_or_failed_requests_are_logged_with_their_duration_or_error(log: Log) -> None:
    durations = RequestTimings(0.1)
    ApplyLogger(log.log, durations)
    put = rpc.PutRequest(key=b"k", value=b"v")
    durations.record_apply("put", put, ApplyResult(5, b""), 0.25)
    durations.record_apply("put", put, LeaseNotFound(), 0.001)
    durations.record_read("Range", rpc.RangeRequest(key=b"k"), Compacted(), 1.5)
    slow, failed, read = log.records
    assert (slow["level"], slow["msg"], slow["took"]) == ("warn", "apply request took too long", "250ms")
    assert (slow["expected-duration"], slow["prefix"], slow["response"]) == ("100ms", "", "size:4")
    assert failed["msg"] == "failed to apply request" and failed["error"] == "etcdserver: requested lease not found"
    assert (read["prefix"], read["response"], read["took"]) == ("read-only range ", "", "1.5s")
    assert "compacted" in read["error"] and durations.slow_applies == 2


def test_unknown_enum_values_in_a_txn_condition_are_logged_as_numbers() -> None:
    request = rpc.TxnRequest(compare=[{"key": b"k", "target": 5, "result": 7, "value": b"v"}])  # type: ignore[list-item]
    assert 'result:7 target:5 key:"k" value_size:1' in txn_text(request)


def test_request_formatting_error_is_logged_instead_of_raised(log: Log) -> None:
    durations = RequestTimings(0.1)
    ApplyLogger(log.log, durations)
    durations.record_apply("txn", object(), LeaseNotFound(), 0.001)
    (line,) = log.records
    assert (line["level"], line["msg"]) == ("error", "failed to log a request")


def test_slow_write_or_read_is_logged_with_the_duration_of_its_steps(log: Log) -> None:
    lines = TraceLogger(log.log)
    lines.trace_write(Proposal("put", rpc.PutRequest(key=b"k", value=b"v"), lambda result: None, 0.0), 0.2)
    lines.trace_write(Proposal("put", rpc.PutRequest(key=b"k"), lambda result: None, 0.0), 0.1)
    lines.trace_write(Proposal("alarm", rpc.AlarmRequest(), lambda result: None, 0.0), 9.0)
    lines.trace_read("Range", rpc.RangeRequest(key=b"a", range_end=b"b"), 0.3)
    put, read = log.records
    assert list(put)[3:] == [
        "msg", "trace_id", "operation", "detail", "duration", "start", "end", "steps", "step_count"
    ]  # fmt: skip
    assert (put["level"], put["operation"], put["detail"]) == ("info", "put", "{key:k; req_size:6; }")
    assert put["steps"] == ["'process raft request'  (duration: 200ms)"] and put["step_count"] == 1
    assert (read["operation"], read["detail"]) == ("range", "{range_begin:a; range_end:b; }")


def test_entry_of_a_mirror_is_logged_without_values_and_password_hashes():
    event = {"kv": {"key": b"k", "value": b"secret"}, "prev_kv": {"value": b"older"}}
    entry = mirror_pb2.MirrorRequest(events=[event], auth={"users": [{"name": b"anna", "password": b"hash"}]})
    expected = 'events:{kv:{key:"k"  value_size:6}  prev_kv:{value_size:5}}  auth:{users:{name:"anna"}}'
    assert message_text(entry) == expected
