"""The invariants that must hold after any sequence of faults."""

from __future__ import annotations

from contextlib import suppress

from pyetcd.backup.archive import Archive
from pyetcd.backup.errors import NotRestorable
from pyetcd.backup.gaps import find_gaps
from pyetcd.backup.recording.poll_cluster_state import FAST_RESPONSE_MILLISECONDS
from pyetcd.backup.time_to_revision import MAX_ARRIVAL_DELAY_MILLISECONDS, revision_at

from pyetcd.cli.backup.check.archive import is_comparable, restored_hash
from pyetcd.pb import rpc_pb2 as rpc
from tests.backup.archiver import backup
from tests.backup.faults.environment import FaultEnvironment
from tests.backup.restored_data import restored_keys
from tests.backup.storage.bad_gateway import GOOD

SAMPLES = 8


def check_invariants(world: FaultEnvironment) -> str:
    """Stop the load and the backup, check the invariants, and return a summary. Raises AssertionError."""
    end = _stop_load_and_backup(world)
    archive = world.archiver.read()
    assert restored_keys(archive, end.header.revision) == {kv.key: kv for kv in end.kvs}, (
        "the restored data differs from the source at the last revision"
    )
    checked = backup("check", *world.archiver.words)
    assert checked.returncode == 0, checked.stdout + checked.stderr
    _check_unrelated_data(world, archive)
    proven = f"verified {_check_hashes(world, archive)} hashes and {_check_times(world, archive)} points in time"
    return f"{end.header.revision} revisions, {_check_lost_revisions(world, archive)} in gaps, {proven}"


def _stop_load_and_backup(world: FaultEnvironment) -> rpc.RangeResponse:
    world.gateway.faults = GOOD
    world.catch_up()
    world.load.write_more(60)
    assert world.load.is_alive()
    world.load.stop()
    end = world.source.range(rpc.RangeRequest(key=b"\0", range_end=b"\0"))
    world.catch_up()
    assert world.archiver.stop() == 0, world.archiver.log_text()
    return end


def _check_unrelated_data(world: FaultEnvironment, archive: Archive) -> None:
    world.check_bystanders()
    assert archive.catalog.newest_timeline <= 1 + world.clock_changes + len(world.restores), (
        "the backup started a new timeline without a cause"
    )
    for base in archive.catalog.bases:
        assert b"/other/held" not in archive.storage.read(base.name), (
            f"{base.name} is a snapshot of the unrelated cluster"
        )


def _check_lost_revisions(world: FaultEnvironment, archive: Archive) -> int:
    """Return the number of lost revisions. Check that the test caused each loss and that a gap reports it."""
    reported = {revision for gap in find_gaps(archive.catalog) for revision in range(gap.first, gap.last + 1)}
    skipped = set[int]().union(*world.restores)
    reported -= skipped
    assert reported <= world.may_be_lost, f"revisions were lost unexpectedly: {sorted(reported - world.may_be_lost)}"
    stretches = archive.catalog.restorable_ranges()
    for revision in set(range(stretches[0].first if world.flags else 1, stretches[-1].last + 1)) - reported - skipped:
        archive.catalog.plan_restore(revision)
    return len(reported)


def _check_hashes(world: FaultEnvironment, archive: Archive) -> int:
    noted = [each for each in world.load.hashes if is_comparable(archive, each.answer)]
    chosen = world.random.sample(noted, min(SAMPLES, len(noted)))
    wrong = [each for each in chosen if restored_hash(archive, each.answer) != each.hash]
    assert chosen and not wrong, f"{len(wrong)} of {len(chosen)} sampled hashes differ: {wrong}"
    return len(chosen)


def _check_times(world: FaultEnvironment, archive: Archive) -> int:
    """Return the number of sampled times that can be restored.

    No time may resolve to a revision that was written more than a second later or was replaced long before.
    """
    known = 0
    for seen in world.load.seen:
        moment = seen.asked - FAST_RESPONSE_MILLISECONDS - 1
        earlier = [each.revision for each in world.load.seen if each.answered < moment - MAX_ARRIVAL_DELAY_MILLISECONDS]
        with suppress(NotRestorable):
            found = revision_at(archive, moment).revision
            assert max(earlier, default=0) <= found <= seen.revision, (
                f"the time before {seen} resolved to the wrong revision {found}"
            )
            known += 1
    return known
