"""The events in the table of test_lifecycle.py. Each event includes the user's recovery, such as a restart."""

from __future__ import annotations

import re
import time

import pytest
from pyetcd.migrate.errors import MigrateError

from tests.migrate.lifecycle import RELAXED_LIMITS, MigrationLifecycle, has_exited
from tests.migrate.migration_process import run_subcommand
from tests.migrate.unrelated_clusters import Bystanders
from tests.migrate.workload import until
from tests.servers import NotReady

FULL_SECONDS = 3.0
DAY = 86_400
NO_MEMBER = ("planned", "copying", "failed")
WRONG_CLUSTER_ERROR = re.compile("does not belong to the cluster that this migration uses|cannot verify that")


def killed(life: MigrationLifecycle, _: Bystanders) -> None:
    life.mirror.kill()
    life.start_again()


def stopped(life: MigrationLifecycle, _: Bystanders) -> None:
    assert life.mirror.stop() != -9, "the process did not stop on SIGTERM and was killed"
    life.start_again()


def disk_full(life: MigrationLifecycle, _: Bystanders) -> None:
    """Fill the disk for a few seconds while clients keep writing. A cutover in progress finishes or fails."""
    with life.disk.full():
        if life.state in NO_MEMBER:
            life.copy_now()
        life.proxy.mend()
        deadline = time.monotonic() + FULL_SECONDS
        while time.monotonic() < deadline:
            life.ledger.writable()
            time.sleep(0.1)
        if life.switch is not None:
            life.switch.exception(300)
    if life.state in NO_MEMBER:
        life.finish_copy()


def another_cluster(life: MigrationLifecycle, bystanders: Bystanders) -> None:
    _mistyped(life, bystanders.other.endpoint)


def the_same_id(life: MigrationLifecycle, bystanders: Bystanders) -> None:
    _mistyped(life, bystanders.twin.endpoint)


def unreachable_address(life: MigrationLifecycle, bystanders: Bystanders) -> None:
    """Restart the migration with an address on which nothing listens. The process may wait or exit."""
    life.mirror.kill()
    mistyped = life.command(bystanders.nobody)
    mistyped.launch()
    assert until(lambda: has_exited(mistyped) or life.status())
    mistyped.kill()
    life.start_again()


def _mistyped(life: MigrationLifecycle, address: str) -> None:
    """Check that a restart with a wrong address fails with a clear error, and then restart with the right address.

    A completed migration reports that it is complete instead. A primary logs the error, and keeps running.
    """
    life.mirror.kill()
    mistyped = life.command(address)
    log_start = mistyped.launch()
    try:
        if life.state == "reversing":
            assert until(lambda: {"changed_clusters", "reverse"} <= life.status().keys())
        else:
            assert until(lambda: has_exited(mistyped)), "the migration kept running with the address of another cluster"
        text = mistyped.log.read_bytes()[log_start:].decode()
        assert life.state == "done" or (address in text and WRONG_CLUSTER_ERROR.search(text)), text[-1000:]
    finally:
        mistyped.kill()
        life.start_again()


def address_rerouted(life: MigrationLifecycle, bystanders: Bystanders) -> None:
    """Temporarily route the source's address to another cluster with the same ID, without a restart."""
    log_start = life.mirror.log.stat().st_size
    life.proxy.lead(bystanders.twin.endpoint)
    life.proxy.mend()
    if life.state == "copying":
        life.copy_now()
    life.ledger.writable()
    if life.state != "done":
        assert until(lambda: WRONG_CLUSTER_ERROR.search(life.mirror.log.read_bytes()[log_start:].decode())), (
            "the migration did not report the wrong cluster"
        )
    if life.state == "cutting over":
        # Another thread can report the wrong cluster first. The cutover would succeed if its retry reached the source.
        assert life.switch is not None
        assert isinstance(life.switch.exception(300), MigrateError)
    life.proxy.lead(life.source.endpoint)
    if life.state == "copying":
        life.finish_copy()


def second_process(life: MigrationLifecycle, _: Bystanders) -> None:
    """Start a second process on the same directory. That process fails, and the first process is unaffected."""
    second = life.command()
    second.folder = life.folder / "second"
    second.log = second.folder / "log"
    try:
        with pytest.raises(NotReady, match="exited with 1"):
            second.start()
    finally:
        second.kill()


def source_restarts(life: MigrationLifecycle, _: Bystanders) -> None:
    """Kill the source, and restart it after the migration has noticed the outage."""
    life.source.kill()
    log_start = life.mirror.log.stat().st_size if life.mirror.log.exists() else 0
    if life.state in NO_MEMBER:
        life.copy_now()
    life.proxy.mend()
    life.ledger.writable()
    if life.state != "done":
        assert until(lambda: '"level":"warn"' in life.mirror.log.read_bytes()[log_start:].decode())
    life.source.start()
    if life.state in NO_MEMBER:
        life.finish_copy()


def compacted(life: MigrationLifecycle, _: Bystanders) -> None:
    """Make the primary compact revisions that the other side has not received."""
    side, away = ("mirror", life.source) if life.state == "reversing" else ("source", life.mirror)
    away.kill()
    assert life.ledger.write(side) and life.ledger.write(side)
    main = life.here if side == "mirror" else life.there
    main.compact(main.revision())
    assert life.ledger.write(side)
    if away is life.source:
        life.source.start()
    else:
        life.start_again()


def clock_jumps(life: MigrationLifecycle, _: Bystanders) -> None:
    """Move the clock forward by one day, and then back."""
    life.clock.shift(DAY)
    if life.state == "copying":
        life.mirror.kill()
        life.start_again()
        life.state = "following"
    life.check(life.state)
    life.clock.shift(0)


def repeat_command(life: MigrationLifecycle, _: Bystanders) -> None:
    """Repeat the command that led to the current state."""
    if life.state == "planned":
        assert run_subcommand("plan", life.data_dir, f"--from={life.source.endpoint}")["possible"]
    elif life.state == "cutting over":
        second = life.beside.submit(life.ask, "cutover", fence="auth", **RELAXED_LIMITS)
        life.proxy.mend()
        assert isinstance(second.exception(300), MigrateError)
    elif life.state == "failed":
        life.mirror.start()
    else:
        command = {"reversing": "cutover", "rolled back": "rollback", "done": "stop"}[life.state]
        with pytest.raises(MigrateError):
            life.ask(command, **({"complete": True} if command == "stop" else {}))
