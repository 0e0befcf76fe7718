"""A temporarily full disk stops no migration and loses no write, in any state of the migration."""

from __future__ import annotations

import itertools
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from pyetcd.migrate.errors import MigrateError
from pyetcd.migrate.runner.control_socket import NotRunning, send_command

from tests.migrate.migration_process import Mirror
from tests.migrate.workload import Client, Writer, until
from tests.servers import Server
from tests.variants import further

PATIENT: dict[str, dict[str, Any]] = {
    "cutover": {"max_pause": 60.0, "max_lag_seconds": 60.0, "max_lag": 100000},
    "rollback": {"max_pause": 60.0, "max_lag": 100000},
    "stop": {"complete": True},
}


class Disk:
    """Controls the disk-full errors that tests/migrate/failing_disk.py injects."""

    def __init__(self, folder: Path) -> None:
        self.full, self.refused = folder / "full", folder / "refused"

    def fill(self, after: int = 0) -> None:
        self.refused.unlink(missing_ok=True)
        scratch = self.full.with_name("filling")
        scratch.write_text(str(after))
        scratch.replace(self.full)

    def free(self) -> None:
        self.full.unlink()


@pytest.fixture
def disk(tmp_path: Path) -> Disk:
    return Disk(tmp_path)


@pytest.fixture
def source(source: Server) -> Server:
    Client(source.endpoint).txn({b"/base/%d" % n: b"x" for n in range(100)}, [])
    return source


@pytest.fixture
def mirror(source: Server, disk: Disk, tmp_path: Path) -> Iterator[Mirror]:
    server = Mirror([source.endpoint], tmp_path / "mirror")
    server.command = (sys.executable, "-m", "tests.migrate.failing_disk", *server.command[1:])
    server.environment["PYETCD_DISK"] = str(tmp_path)
    server.start()
    yield server
    server.kill()


def attempt(mirror: Mirror, verb: str) -> str:
    """Run a subcommand, and return its error message, which is empty after a success."""
    try:
        send_command(mirror.data_dir, verb, timeout=120, **PATIENT[verb])
    except MigrateError as error:
        return str(error)
    return ""


def settled(mirror: Mirror) -> str:
    """Wait until nothing is stalled and the next operation can start, and return the state."""
    assert until(lambda: is_settled(look(mirror))), look(mirror)
    state = str(look(mirror)["state"])
    if state == "following" and not look(mirror).get("verify", {}).get("passed"):
        assert send_command(mirror.data_dir, "verify")["passed"]
    return state


def is_settled(status: dict[str, Any]) -> bool:
    return status.get("state") != "copying" and "verify" in status and not status.get("stands_still")


def look(mirror: Mirror) -> dict[str, Any]:
    """Return the status, or the state ``copying`` while the process restarts after a rollback without lockstep."""
    try:
        return mirror.status()
    except NotRunning:
        return {"state": "copying"}


@pytest.mark.all
@pytest.mark.parametrize("one_in", [3, further(1)])
def test_cutover_either_finishes_or_is_undone_if_the_disk_fills_up_at_any_point(
    source: Server, mirror: Mirror, disk: Disk, one_in: int
) -> None:
    """Cutover, rollback and completion each run with a disk that is full from the first, second, ... write on."""
    both = [source.endpoint, mirror.endpoint]
    # Each of the many attempts verifies or copies the data, so faster writers would multiply the work.
    writers = [Writer(f"w{n}", *both, seed=n, pause=0.04) for n in range(2)]
    for writer in writers:
        writer.start()
    assert send_command(mirror.data_dir, "verify")["passed"]
    reached = "following"
    for verb, wanted in (("cutover", "reversing"), ("rollback", "following"), ("stop", "done")):
        if verb == "stop":
            assert attempt(mirror, "cutover") == ""
            reached = "reversing"
        for allowed in itertools.count(step=one_in):
            disk.fill(allowed)
            problem = attempt(mirror, verb)
            was_refused = disk.refused.exists()
            status = look(mirror)
            assert until(writing(writers)), (verb, allowed, problem, status)
            if problem:
                assert was_refused and "No space left on device" in problem, (verb, allowed, problem)
                assert status["state"] == reached or status["stands_still"], (verb, allowed, status)
            else:
                assert status["state"] in (wanted, "copying"), (verb, allowed, problem, status)
            disk.free()
            assert settled(mirror) == (reached if problem else wanted), (verb, allowed, problem)
            if not problem and (verb == "stop" or not was_refused):
                break
            if not problem:
                assert attempt(mirror, "rollback" if verb == "cutover" else "cutover") == ""
                assert settled(mirror) == reached
        reached = wanted
    for writer in writers:
        writer.finish()
    answer = Client(mirror.endpoint).get_all()
    assert [writer.lost(answer) for writer in writers] == [[], []]
    # an ordinary server can now use the directory
    assert until(lambda: not (mirror.data_dir / "migrate" / "fenced").exists())


def writing(writers: list[Writer]) -> Any:
    """Return a function that reports whether every writer has completed a write since this call."""
    before = [writer.acknowledged for writer in writers]
    return lambda: all(writer.acknowledged > count for writer, count in zip(writers, before, strict=True))
