"""Run the Kubernetes test scenario: start the etcd server ``$COMPAT_SERVER`` and an API server, and run all checks.

The output uses the line protocol of compat/README.md.

usage: python -m pyetcd.compat.kubernetes.program [--members 3] [--scale 0.05]
"""

from __future__ import annotations

import argparse
import os
import shutil
import sys
import tempfile
import time
from pathlib import Path

from ..result_types import NotRun
from . import build, read_checks, restart_checks, ttl_and_gc_checks, write_checks
from .api_server_errors import ErrorLogReader
from .control_plane import ControlPlane
from .etcd_backend import EtcdBackend
from .scenario_context import ScenarioRun

CANNOT_RUN = 77


def main() -> int:
    parser = argparse.ArgumentParser()
    parser.add_argument("--members", type=int, default=1, help="Number of etcd members (default: 1).")
    parser.add_argument(
        "--scale", type=float, default=1.0, help="Multiply the number of objects by this factor (default: 1)."
    )
    options = parser.parse_args()
    try:
        programs = build.programs()
    except NotRun as reason:
        print(reason, file=sys.stderr)
        return CANNOT_RUN
    directory = Path(tempfile.mkdtemp(prefix="kubernetes-"))
    store = EtcdBackend(os.environ["COMPAT_SERVER"], directory, options.members)
    plane = ControlPlane(programs, ",".join(store.urls), directory)
    try:
        store.start()
        run_scenario(ScenarioRun(store, plane, options.scale))
    finally:
        plane.stop()
        store.stop()
        _keep_logs(directory)
        shutil.rmtree(directory, ignore_errors=True)
    return 0


def run_scenario(run: ScenarioRun) -> None:
    started_at = time.monotonic()
    run.measure("API server ready s", run.plane.start())
    log = ErrorLogReader(run.plane.server.log)
    prober = restart_checks.Prober(run.api)
    _steps_without_faults(run)
    run.measure("/readyz ok %", prober.stop())
    _print_errors(run, log, "errors-logged")
    run.measure("store CPU s", run.store.cpu_seconds())
    run.measure("API server CPU s", run.plane.server.cpu_seconds())
    restart_checks.check_apiserver_restart(run)
    _print_errors(run, log, "errors-logged-restart")
    restart_checks.check_leader_kill(run)
    run.measure("kinds of error lines around kill -9", len(log.read_new_errors()))
    read_checks.report_inventory(run)
    read_checks.check_watch_list(run)
    _print_errors(run, log, "errors-logged-after-kill")
    run.measure("whole script s", time.monotonic() - started_at)


def _steps_without_faults(run: ScenarioRun) -> None:
    """Run all steps that inject no faults."""
    write_checks.check_namespaces(run)
    write_checks.check_concurrent_creates(run)
    old = run.api.get(write_checks.config_maps_path("one"))["metadata"]["resourceVersion"]
    write_checks.check_custom_objects(run)
    write_checks.check_conflicts(run)
    write_checks.check_server_side_apply(run)
    read_checks.check_lists(run)
    read_checks.check_watch_list(run)
    read_checks.check_watches(run)
    ttl_and_gc_checks.check_event_ttl(run)
    ttl_and_gc_checks.check_garbage_collection(run)
    ttl_and_gc_checks.check_namespace_deletion(run)
    ttl_and_gc_checks.check_compaction(run, old)
    ttl_and_gc_checks.report_called_rpcs(run)


def _print_errors(run: ScenarioRun, log: ErrorLogReader, feature: str) -> None:
    for kind in log.read_new_errors():
        run.report(feature, kind)
    run.report(feature, "(end)")


def _keep_logs(folder: Path) -> None:
    """Copy the log files in ``folder`` to a subdirectory of ``$COMPAT_LOGS``, if that variable is set.

    The logs help to diagnose why two servers behaved differently.
    """
    if wanted := os.environ.get("COMPAT_LOGS"):
        target = Path(wanted) / os.environ.get("COMPAT_TARGET", "target")
        target.mkdir(parents=True, exist_ok=True)
        for log in folder.glob("*.log"):
            shutil.copy(log, target)


if __name__ == "__main__":
    sys.exit(main())
