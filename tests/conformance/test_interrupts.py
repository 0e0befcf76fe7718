"""Signals cannot prevent the cleanup of a running server."""

import signal
import sys
import time
from unittest.mock import Mock

import pytest
from pyetcd.conformance.stress import recorded_run
from pyetcd.conformance.targets.target import RemoteTarget, restore_external_servers


@pytest.fixture
def target():
    previous = signal.signal(signal.SIGINT, signal.default_int_handler)
    yield RemoteTarget("127.0.0.1:1", external=Mock(**{"verify_restored.return_value": "unchanged"}))
    assert signal.signal(signal.SIGINT, previous) is signal.default_int_handler


@pytest.mark.parametrize("error", [KeyboardInterrupt, OSError])
def test_server_is_restored_if_another_interrupt_arrives_at_every_call_before_the_cleanup(target, error):
    def interrupt_again(frame, event, argument):
        if target.external.verify_restored.called:
            sys.setprofile(None)
        elif event == "call":
            signal.raise_signal(signal.SIGINT)

    with pytest.raises((KeyboardInterrupt, error)) as caught, restore_external_servers(target):
        try:
            signal.raise_signal(signal.SIGINT)
        finally:
            sys.setprofile(interrupt_again)
            raise error
    assert target.external.verify_restored.called and caught.type is error


def test_next_interrupt_takes_effect_if_the_first_one_was_swallowed(target):
    with restore_external_servers(target):
        for _ in range(2):
            with pytest.raises(KeyboardInterrupt):
                signal.raise_signal(signal.SIGINT)


def test_interrupted_workload_waits_for_its_writers_so_that_no_write_follows_the_cleanup(monkeypatch):
    finished = []

    def write_slowly(stop):
        stop.wait()
        time.sleep(0.05)
        finished.append(True)

    monkeypatch.setattr(recorded_run, "FailoverClient", Mock())
    monkeypatch.setattr(recorded_run, "Watcher", Mock())
    monkeypatch.setattr(recorded_run, "current_revision", lambda *_: 1)
    monkeypatch.setattr(recorded_run, "TransactionClient", lambda *_: Mock(run=write_slowly))
    with pytest.raises(KeyboardInterrupt):
        recorded_run.run_workload([], None, recorded_run.WorkloadConfig(clients=2), Mock(side_effect=KeyboardInterrupt))
    assert len(finished) == 2
