"""A run that stops early reports its finished cases, names the case that stopped it, and never passes."""

import json
import signal
import subprocess
import sys
import threading
from concurrent.futures import Future
from xml.etree import ElementTree

import grpc
import pytest
from pyetcd.conformance import run_and_record_commands
from pyetcd.conformance.cli import main
from pyetcd.conformance.execution.runner import run_case
from pyetcd.conformance.targets.cleanup import list_leases
from pyetcd.conformance.wire.client import connect
from pyetcd.conformance.wire.probe_endpoint import call_rpc

from pyetcd.launch.etcd_process import PYETCD
from pyetcd.testing import Etcd
from tests.conformance.planted.bugs import GRANT, RANGE, TXN, returns
from tests.conformance.server_commands import pyetcd_command
from tests.conformance.tampering_proxy import Bug, tampering_proxy

FIRST, SECOND, LAST = "kubernetes/create", "kubernetes/lease_id", "kubernetes/update"
WRONG_VALUES = returns(RANGE, "kvs.value", lambda _: b"wrong")


@pytest.fixture
def run(tmp_path, capsys, monkeypatch):
    monkeypatch.setattr("pyetcd.conformance.targets.external.server.RESTART_SECONDS", 0)
    monkeypatch.chdir(tmp_path)
    previous = signal.signal(signal.SIGINT, signal.default_int_handler)

    def run(*options, main=main):
        files = [f"--{kind}={kind}" for kind in ("json", "junit", "html")]
        status = main(["run", "--kubernetes", *(f"--only={each}" for each in (FIRST, SECOND, LAST)), *files, *options])
        report, output = json.loads((tmp_path / "json").read_text()), capsys.readouterr().err
        assert (status, report["same"]) == (2, False) and "PASS" not in output
        stop = f"The run stopped at {report['stopped']['case']}"
        assert stop in output and stop in (tmp_path / "html").read_text("utf-8")
        assert all("stopped early" in text for text in report["kubernetes_versions"].values())
        assert ElementTree.parse(tmp_path / "junit").find(f"*[@name='{report['stopped']['case']}']/error") is not None
        return report, {each["name"]: each for each in report["cases"]}, output

    yield run
    signal.signal(signal.SIGINT, previous)


def failing_cleanup(code):
    is_failing = threading.Event()

    def fail(_, state):
        return [code] if is_failing.is_set() and state["request"].key == b"\0" else None

    return [Bug(GRANT, lambda _: is_failing.set()), Bug(RANGE, response=fail)]


@pytest.mark.parametrize("code", [grpc.StatusCode.DEADLINE_EXCEEDED, grpc.StatusCode.INTERNAL])
def test_failed_cleanup_keeps_the_differences_and_names_the_request(code, run):
    with Etcd() as etcd, tampering_proxy(etcd.endpoint, bugs=[WRONG_VALUES, *failing_cleanup(code)]) as url:
        report, cases, output = run(f"--endpoint={url}")
    assert report["stopped"]["case"] == SECOND and "KV.Range failed with" in report["stopped"]["reason"]
    assert cases[FIRST]["differences"] and cases[SECOND]["differences"] and cases[LAST]["skipped"]
    assert "got b'wrong'" in output and report["verdict"].startswith("FAIL")


def test_server_that_hangs_stops_the_run_after_one_timeout_and_gets_no_effect(run, monkeypatch):
    has_granted, is_over = threading.Event(), threading.Event()

    def hang(_):
        if has_granted.is_set():  # The timeouts are short only after the server has begun to hang.
            is_over.wait()

    def begin_hang(_):
        monkeypatch.setattr("pyetcd.conformance.execution.step_runner.CALL_SECONDS", 0.1)
        monkeypatch.setattr("pyetcd.conformance.execution.step_runner.EXPECT_SECONDS", 0.1)
        monkeypatch.setitem(call_rpc.__kwdefaults__, "timeout", 0.1)
        has_granted.set()

    bugs = [Bug(GRANT, begin_hang), Bug(RANGE, hang), Bug(TXN, hang)]
    with Etcd() as etcd, tampering_proxy(etcd.endpoint, bugs=bugs) as url:
        try:
            report, cases, _ = run(f"--endpoint={url}")
        finally:
            is_over.set()
    assert report["stopped"]["case"] == SECOND and cases[FIRST]["same"] and not cases[SECOND]["differences"]
    assert "the server stopped responding" in report["stopped"]["reason"]


def test_stopped_run_without_differences_is_incomplete_and_keeps_the_baseline_file(run, tmp_path):
    (tmp_path / "baseline").write_text("# old")
    with Etcd() as etcd, tampering_proxy(etcd.endpoint, bugs=failing_cleanup(grpc.StatusCode.INTERNAL)) as url:
        report, _, _ = run(f"--endpoint={url}", "--write-baseline=baseline")
    assert report["verdict"].startswith("INCOMPLETE") and (tmp_path / "baseline").read_text() == "# old"


def test_change_that_only_the_final_check_finds_stops_the_run_after_all_cases(run):
    has_granted = threading.Event()
    rename = returns("Cluster.MemberList", "members.name", lambda name: name + "x" * has_granted.is_set())
    with Etcd() as etcd, tampering_proxy(etcd.endpoint, bugs=[Bug(GRANT, lambda _: has_granted.set()), rename]) as url:
        report, cases, _ = run(f"--endpoint={url}")
    assert report["stopped"]["case"] == "end/cleanup" and cases[LAST]["steps"]


def test_interrupt_keeps_the_finished_cases_and_names_the_running_one(run):
    process = Future()

    def in_own_process(arguments):  # An interruption inside grpcio can leave a thread that never ends.
        process.set_result(subprocess.Popen([*PYETCD, "conformance", *arguments], stderr=subprocess.PIPE, text=True))
        sys.stderr.write(process.result().communicate()[1])
        return process.result().returncode

    def interrupt(_):
        process.result().send_signal(signal.SIGINT)

    bugs = [WRONG_VALUES, Bug(TXN, lambda each: each.compare[0].key.endswith(b"events/a") and interrupt(each))]
    with Etcd() as etcd, tampering_proxy(etcd.endpoint, bugs=bugs) as url:
        report, cases, _ = run(f"--endpoint={url}", main=in_own_process)
    assert report["stopped"] == {"case": SECOND, "reason": "the command was interrupted"}
    assert cases[FIRST]["differences"]


@pytest.mark.all
def test_interrupt_keeps_a_parallel_case_that_finished_before_an_earlier_one(run, monkeypatch):
    is_last_running = threading.Event()

    def run_in_order(case, *arguments, **options):
        if case.name == LAST:
            is_last_running.set()
        if case.name == FIRST:
            is_last_running.wait()
            raise KeyboardInterrupt
        return run_case(case, *arguments, **options)

    monkeypatch.setattr(run_and_record_commands, "run_case", run_in_order)
    report, cases, _ = run(f"--server={pyetcd_command()}", "--jobs=2")
    assert report["stopped"]["case"] == FIRST and cases[SECOND]["same"] and cases[SECOND]["steps"]


@pytest.mark.parametrize("change", [None, lambda lease: lease + 2**32], ids=["zero", "other"])
def test_wrong_lease_id_gets_a_verdict_and_its_lease_is_revoked(change, monkeypatch):
    monkeypatch.setattr("pyetcd.conformance.stress.as_case.SECONDS", 0.1)
    with Etcd() as etcd, tampering_proxy(etcd.endpoint, bugs=[returns(GRANT, "ID", change)]) as url:
        assert main(["run", "--kubernetes", f"--endpoint={url}", f"--only={SECOND}", "--only=concurrent"]) == 1
        with connect(etcd.endpoint) as channel:
            assert list_leases(channel) == []
