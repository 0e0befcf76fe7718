"""Compare a reset after 20 objects with the start of a new control plane.

usage: python -m tests.testing.control_plane.bench
"""

import time
from statistics import median

from tests.testing.control_plane.planes import CRD_FILE, connect, create, new_plane, twenty_objects


def milliseconds(action):
    started = time.perf_counter()
    action()
    return 1000 * (time.perf_counter() - started)


def measure(manager):
    starts, resets = [], []
    for _ in range(3):
        plane = new_plane(manifests=CRD_FILE, controller_manager=manager)
        starts.append(milliseconds(plane.start))
        with connect(plane) as api:
            for _ in range(20):
                for each in twenty_objects():
                    create(api, each)
                resets.append(milliseconds(plane.reset))
        plane.close()
    return median(starts), median(resets)


if __name__ == "__main__":
    for manager in (False, True):
        start, reset = measure(manager)
        print(f"controller_manager={manager}: start {start:.0f} ms, reset {reset:.0f} ms, ratio {start / reset:.0f}")
