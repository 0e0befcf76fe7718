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
from . import build, cleanup_checks, read_checks, restart_checks, write_checks
from .api_server_errors import ErrorLogReader
from .control_plane import ControlPlane
from .etcd_backend import Store
from .scenario_context import Run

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
    store = Store(os.environ["COMPAT_SERVER"], directory, options.members)
    plane = ControlPlane(programs, ",".join(store.urls), directory)
    try:
        store.start()
        script(Run(store, plane, options.scale))
    finally:
        plane.stop()
        store.stop()
        _keep_logs(directory)
        shutil.rmtree(directory, ignore_errors=True)
    return 0


def script(run: Run) -> None:
    started_at = time.monotonic()
    run.measure("API server ready s", run.plane.start())
    log = ErrorLogReader(run.plane.server.log)
    prober = restart_checks.Prober(run.api)
    _steps_without_faults(run)
    run.measure("/readyz ok %", prober.stop())
    _print_errors(run, log, "errors-logged")
    run.measure("store CPU s", run.store.cpu_seconds())
    run.measure("API server CPU s", run.plane.server.cpu_seconds())
    restart_checks.server_restart(run)
    _print_errors(run, log, "errors-logged-restart")
    restart_checks.store_killed(run)
    run.measure("kinds of error lines around kill -9", len(log.kinds()))
    read_checks.inventory(run)
    read_checks.watch_list(run)
    _print_errors(run, log, "errors-logged-after-kill")
    run.measure("whole script s", time.monotonic() - started_at)


def _steps_without_faults(run: Run) -> None:
    """Run all steps that inject no faults."""
    write_checks.namespaces(run)
    write_checks.many_config_maps(run)
    old = run.api.get(write_checks.config_maps("one"))["metadata"]["resourceVersion"]
    write_checks.custom_objects(run)
    write_checks.conflicts(run)
    write_checks.apply(run)
    read_checks.lists(run)
    read_checks.watch_list(run)
    read_checks.watches(run)
    cleanup_checks.events(run)
    cleanup_checks.garbage(run)
    cleanup_checks.namespace(run)
    cleanup_checks.compaction(run, old)
    cleanup_checks.calls(run)


def _print_errors(run: Run, log: ErrorLogReader, feature: str) -> None:
    for kind in log.kinds():
        run.say(feature, kind)
    run.say(feature, "(end)")


def _keep_logs(folder: Path) -> None:
    """Copy the logs to the directory ``$COMPAT_LOGS``, to help diagnose a difference."""
    if wanted := os.environ.get("COMPAT_LOGS"):
        target = Path(wanted) / os.environ.get("COMPAT_TARGET", "target")
        target.mkdir(parents=True, exist_ok=True)
        for log in folder.glob("*.log"):
            shutil.copy(log, target)


if __name__ == "__main__":
    sys.exit(main())
