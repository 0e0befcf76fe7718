"""Migrate a Kubernetes control plane from etcd to pyetcd and back, while its clients watch and write.

usage: python -m tests.migrate.kubernetes [--replace] [--scale 0.1] [--seconds 25] [--haproxy PROGRAM]

The API server uses a single proxy address. That address leads to etcd, then to the mirror before and after the cutover,
and finally to etcd again. With ``--replace``, the API server uses three members that are replaced one at a time.
"""

from __future__ import annotations

import argparse
import shutil
import sys
import tempfile
from pathlib import Path

from pyetcd.compat.kubernetes import build
from pyetcd.compat.kubernetes.processes import wait_until
from pyetcd.compat.result_types import NotRun

from tests.migrate.kubernetes.by_mirroring import Mirrored
from tests.migrate.kubernetes.by_replacement import Replaced
from tests.migrate.kubernetes.environment import EVENTS, Environment
from tests.migrate.kubernetes.invariants import find_violations
from tests.migrate.kubernetes.phases import Phase, Phases
from tests.migrate.kubernetes.report import report


def main() -> int:
    """Return 1 if data was lost or a client had to relist, and 2 if Kubernetes cannot be built."""
    args = options()
    try:
        programs = build.programs()
    except NotRun as reason:
        print(reason, file=sys.stderr)
        return 2
    folder = Path(tempfile.mkdtemp(prefix="migrate-kubernetes-"))
    store = Replaced(folder) if args.replace else Mirrored(folder, args.haproxy)
    world = Environment(programs, store.urls, folder, args.scale)
    try:
        found = run_phases(world, store, args.seconds)
    finally:
        world.plane.stop()
        store.close()
    if found:
        print("\n".join([*found, f"logs: {folder}"]))
        return 1
    print("passed: no lost writes, no duplicate events and no relists")
    shutil.rmtree(folder, ignore_errors=True)
    return 0


def options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--replace", action="store_true", help="Use rolling replacement instead of replication.")
    parser.add_argument("--scale", type=float, default=1.0, help="Factor for the number of objects (default: 1).")
    parser.add_argument("--seconds", type=float, default=25.0, help="Minimum seconds for each phase (default: 25).")
    found = shutil.which("haproxy") or ""
    parser.add_argument(
        "--haproxy", default=found, help='HAProxy binary, or "" for a TCP proxy that drops connections.'
    )
    return parser.parse_args()


def run_phases(world: Environment, store: Mirrored | Replaced, seconds: float) -> list[str]:
    """Run all phases, and return the violations."""
    print(f"API server ready after {world.plane.start():.1f} s", flush=True)
    world.populate()
    world.begin()
    phases = Phases(world, seconds)
    phases.go("nothing", lambda: None)
    normal = store.play(phases)
    reference = next(row for row in phases.rows if row.name == normal)
    print("\n".join(report(phases.rows, reference)), flush=True)
    return check_results(world, [row for row in phases.rows if row is not reference])


def check_results(world: Environment, moved: list[Phase]) -> list[str]:
    """Return the violations. ``moved`` has all phases except the baseline phase, in which relists are allowed."""
    for writer in world.writers:
        writer.finish()
    last = int(world.api.get("/api/v1/configmaps")["metadata"]["resourceVersion"])
    wait_until(lambda: all(each.has(last) for each in world.informers), "all informers have received all events", 150)
    wait_until(lambda: not world.api.get(EVENTS)["items"], "all Event objects have expired", 150)
    found = find_violations(world.api, world.informers, world.writers)
    return [
        *found,
        *(f"{row.name}: a client or a watch cache had to relist" for row in moved if row.listed or row.server.caches),
    ]


if __name__ == "__main__":
    sys.exit(main())
