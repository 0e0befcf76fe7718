"""How an operator is stopped, and how the test's writes wait during its restart."""

import os

import pytest
from twisted.internet.task import Clock

from pyetcd.testing.kubernetes import operator_process
from pyetcd.testing.kubernetes.proxy.write_gate import MAX_SECONDS, WriteGate
from tests.clusters.cluster import eventually


@pytest.mark.parametrize(
    ("method", "handler", "seconds", "is_clean"),
    [("stop", ": >clean; exit", 600, True), ("kill", ": >clean; exit", 600, False), ("stop", "", 0, False)],
)
def test_only_a_normal_stop_runs_the_sigterm_handler(method, handler, seconds, is_clean, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(operator_process, "STOP_SECONDS", seconds)
    script = f"trap '{handler}' TERM; : >ready; while :; do sleep 0.1; done"
    process = operator_process.OperatorProcess(["sh", "-c", script], os.environ)
    process.start()
    eventually((tmp_path / "ready").exists)
    getattr(process, method)()
    assert (tmp_path / "clean").exists() == is_clean


def test_closed_gate_releases_writes_after_its_time_limit():
    gate, clock = WriteGate(), Clock()
    gate.close(clock)
    write = gate.admit()
    assert not write.delay.called
    clock.advance(MAX_SECONDS)
    assert write.delay.called and gate.admit().delay is None
