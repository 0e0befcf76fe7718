"""The file that lists the writes in flight."""

import os
from unittest.mock import Mock

from pyetcd.migrate.engine import abandoned_writes
from pyetcd.migrate.engine.abandoned_writes import AbandonedWrites, Recipient
from pyetcd.migrate.engine.operations import put

from pyetcd.pb.kv_pb2 import KeyValue

RECIPIENT = Recipient("http://127.0.0.1:2379", 2**64 - 1)


def test_run_of_writes_opens_and_closes_the_file_once(tmp_path, monkeypatch):
    system = Mock(wraps=os, O_WRONLY=os.O_WRONLY, O_APPEND=os.O_APPEND, O_CREAT=os.O_CREAT)
    monkeypatch.setattr(abandoned_writes, "os", system)
    writes = AbandonedWrites(tmp_path, "target")
    for key in (b"a", b"b", b"c"):
        writes.record_sent(RECIPIENT, [put(key)])
    writes.record_outcomes([], None)
    assert (system.open.call_count, system.close.call_count) == (1, 1)


def test_restart_during_a_second_run_finds_only_the_writes_of_that_run(tmp_path):
    writes = AbandonedWrites(tmp_path, "target")
    writes.record_sent(RECIPIENT, [put(b"a")])
    writes.record_outcomes([], None)
    writes.record_sent(RECIPIENT, [put(b"b")])
    restarted = AbandonedWrites(tmp_path, "target")
    writes.record_outcomes([], None)
    assert list(restarted.unanswered) == [RECIPIENT]
    assert [restarted.explains([KeyValue(key=key, create_revision=2)]) for key in (b"a", b"b")] == [False, True]
