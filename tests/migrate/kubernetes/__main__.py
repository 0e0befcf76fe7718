"""A Kubernetes control plane moves from official etcd to pyetcd, and back, while its clients watch and write.

usage: python -m tests.migrate.kubernetes [--replace] [--scale 0.1] [--seconds 25] [--haproxy PROGRAM]

The API server knows one address of its store.  Behind that are, one after the other: official etcd; the member that
mirrors it and takes writes there; the same member when it has taken over; and official etcd again.

With ``--replace`` it knows the addresses of three members, which are exchanged one by one.
"""

from __future__ import annotations

import argparse
import shutil
import sys
import tempfile
from pathlib import Path

from pyetcd.compat.kubernetes import build
from pyetcd.compat.kubernetes.processes import wait_until
from pyetcd.compat.model import NotRun

from tests.migrate.kubernetes.by_mirroring import Mirrored
from tests.migrate.kubernetes.by_replacement import Replaced
from tests.migrate.kubernetes.environment import EVENTS, World
from tests.migrate.kubernetes.invariants import complaints
from tests.migrate.kubernetes.phases import Phase, Phases
from tests.migrate.kubernetes.report import report


def main() -> int:
    """Exit status 1 when somebody lost something or had to list anew, 2 when Kubernetes cannot be built."""
    given = options()
    try:
        programs = build.programs()
    except NotRun as reason:
        print(reason, file=sys.stderr)
        return 2
    folder = Path(tempfile.mkdtemp(prefix="migrate-kubernetes-"))
    store = Replaced(folder) if given.replace else Mirrored(folder, given.haproxy)
    world = World(programs, store.urls, folder, given.scale)
    try:
        found = play(world, store, given.seconds)
    finally:
        world.plane.stop()
        store.close()
    if found:
        print("\n".join([*found, f"logs: {folder}"]))
        return 1
    print("nothing lost, nothing doubled, nobody listed anew")
    shutil.rmtree(folder, ignore_errors=True)
    return 0


def options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--replace", action="store_true", help="exchange members instead of copying and following")
    parser.add_argument("--scale", type=float, default=1.0, help="fewer objects, to try it out")
    parser.add_argument("--seconds", type=float, default=25.0, help="what each phase takes at least")
    found = shutil.which("haproxy") or ""
    parser.add_argument("--haproxy", default=found, help='what stands at the address; "" for a proxy that cuts lines')
    return parser.parse_args()


def play(world: World, store: Mirrored | Replaced, seconds: float) -> list[str]:
    """Play all phases; return the complaints at the end: none, in a good run."""
    print(f"API server ready after {world.plane.start():.1f} s", flush=True)
    world.populate()
    world.begin()
    phases = Phases(world, seconds)
    phases.go("nothing", lambda: None)
    normal = store.play(phases)
    reference = next(row for row in phases.rows if row.name == normal)
    print("\n".join(report(phases.rows, reference)), flush=True)
    return judge(world, [row for row in phases.rows if row is not reference])


def judge(world: World, moved: list[Phase]) -> list[str]:
    """``moved``: all but the phase that is there to compare with; that may cost what it likes."""
    for writer in world.writers:
        writer.finish()
    last = int(world.api.get("/api/v1/configmaps")["metadata"]["resourceVersion"])
    wait_until(lambda: all(each.has(last) for each in world.informers), "everybody has heard of everything", 150)
    wait_until(lambda: not world.api.get(EVENTS)["items"], "events have ended", 150)
    found = complaints(world.api, world.informers, world.writers)
    return [*found, *(f"{row.name}: somebody had to list anew" for row in moved if row.listed or row.server.caches)]


if __name__ == "__main__":
    sys.exit(main())
