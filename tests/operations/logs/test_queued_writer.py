"""Logging to a destination that blocks, and the limits on a line."""

import json
from threading import Event

import pytest

from pyetcd.operations.logs import queued_writer
from pyetcd.operations.logs.logger import MAX_VALUE_LENGTH, Logger, LogOutput
from pyetcd.operations.request_telemetry.request_format import MAX_LENGTH, message_text, txn_text
from pyetcd.pb import rpc_pb2 as rpc
from tests.clusters.cluster import eventually


class Destination:
    def __init__(self, *, is_read):
        self.lines, self.is_read = [], Event()
        if is_read:
            self.is_read.set()

    def write(self, data):
        self.is_read.wait(60)
        self.lines.append(json.loads(data))


@pytest.fixture(autouse=True)
def patient_flush(monkeypatch):
    monkeypatch.setattr(queued_writer, "FLUSH_SECONDS", 60)


def test_full_queue_drops_and_counts_its_oldest_lines_and_keeps_a_fatal_error(monkeypatch):
    monkeypatch.setattr(queued_writer, "MAX_QUEUED_BYTES", 1000)
    unread = Destination(is_read=False)
    log = Logger(LogOutput([], sinks=[unread]))
    with log.in_background():
        for number in range(100):
            log.info(f"line {number}")
        unread.is_read.set()
        log.fatal("last")
        assert unread.lines[-1]["msg"] == "last"
    assert len(unread.lines) < 20 and sum(line.get("lines", 1) for line in unread.lines) == 101


def test_blocked_destination_does_not_keep_a_fatal_error_from_another_destination(monkeypatch):
    unread, read = Destination(is_read=False), Destination(is_read=True)
    log = Logger(LogOutput([], sinks=[unread, read]))
    with log.in_background(), monkeypatch.context() as patch:
        patch.setattr(queued_writer, "FLUSH_SECONDS", 0)
        log.fatal("last")
        assert eventually(lambda: read.lines) and not unread.lines
        unread.is_read.set()


def test_long_message_and_values_are_shortened():
    read = Destination(is_read=True)
    Logger(LogOutput([], sinks=[read])).warn("m" * 10**6, key=b"k" * 10**6, items=[1] * 10**6)
    assert len(str(read.lines)) < 3 * MAX_VALUE_LENGTH


def test_long_keys_and_transactions_are_shortened_before_they_are_formatted():
    assert message_text(rpc.RangeRequest(key=b"k" * 10**6)).endswith('k"...(1000000 bytes)')
    puts = [{"request_put": {"key": b"k" * 500}}] * 30
    txn = rpc.TxnRequest(success=[{"request_txn": {"success": puts, "failure": puts}}] * 30, failure=puts)
    assert max(len(txn_text(txn)), len(message_text(txn))) < 2 * MAX_LENGTH
