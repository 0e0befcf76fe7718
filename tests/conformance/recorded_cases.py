"""Run all recorded cases with as few server starts as possible."""

import json

from pyetcd.conformance.case_format.case_files import load_all
from pyetcd.conformance.cli import main
from pyetcd.conformance.execution.runner import select_steps
from pyetcd.conformance.targets.target import RemoteTarget

from pyetcd.launch.etcd_process import LOCALHOST, EtcdProcess


def assert_passes_recorded_cases(command, folder, *options, servers=("shared", "separate")):
    """Cases share one server, unless that would skip a step or hide a hash, an ID or a counter.

    ``servers`` selects the cases that share a server, the other cases, or both.
    """
    cases = load_all()
    with EtcdProcess(command, advertised=LOCALHOST) as server:
        target = RemoteTarget(server.endpoint)
        target.check(allow_dirty=False)
        shared = [case for case in cases if _can_share(case, target)]
        if "shared" in servers:
            _run(shared, folder, f"--endpoint={server.url}")
    if "separate" in servers:
        _run([case for case in cases if case not in shared], folder, f"--server={command}", *options)


def _can_share(case, target):
    is_exact = case.needs or any(word in step.method.lower() for step in case.steps for word in ("hash", "status"))
    return not is_exact and select_steps(case, target).steps == case.steps


def _run(cases, folder, *options):
    path = folder / "result.json"
    assert main(["run", *options, f"--json={path}", *(f"--only={case.name}" for case in cases)]) == 0
    assert not any(case["skipped"] or case["left_out"] for case in json.loads(path.read_text())["cases"])
