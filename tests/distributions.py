"""The source archive and the wheel of the working tree, which all workers of a test run share."""

import fcntl
import os

from tools.wheel import build


def archive_and_wheel(tmp_path_factory):
    """Return the paths of both files, which the first caller builds. The wheel has no Raft extension."""
    base = tmp_path_factory.getbasetemp()
    directory = (base.parent if "PYTEST_XDIST_WORKER" in os.environ else base) / "distributions"
    directory.mkdir(exist_ok=True)
    with (directory / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not any(directory.glob("*.whl")):
            build(directory)
    return next(directory.glob("*.tar.gz")), next(directory.glob("*.whl"))
