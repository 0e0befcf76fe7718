"""The injected faults. Each function undoes its own fault, except that the bucket may stay unreliable."""

from __future__ import annotations

import os
import signal
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import grpc

from pyetcd.server.datadir.state_at_revision import read_revision_range
from tests.backup.archiver import PATIENCE, backup
from tests.backup.faults.environment import FaultEnvironment
from tests.backup.programs import from_conda
from tests.backup.storage.bad_gateway import DOWN, FLAKY, GOOD
from tests.migrate.workload import until
from tests.restores import bump_snapshot, restore_in_place
from tests.servers import Server, command_under_test, etcdctl
from tests.upstream_tools import require_tool

BUMP = 100_000


def _sleep_randomly(world: FaultEnvironment) -> None:
    time.sleep(world.random.uniform(0.5, 4))


def recorder_killed(world: FaultEnvironment) -> None:
    world.archiver.kill()
    world.archiver.launch()
    time.sleep(world.random.uniform(0, 2))  # kill the process a second time, during its startup
    world.archiver.kill()
    _start(world)


def _start(world: FaultEnvironment) -> None:
    world.gateway.faults = GOOD  # the process exits if it cannot read the archive at startup
    world.archiver.start()
    world.gateway.faults = FLAKY


def leader_killed(world: FaultEnvironment) -> None:
    world.source.switch_to_leader()
    leader = next(each for each in world.members if each.endpoint == world.source.endpoint)
    leader.kill()
    _sleep_randomly(world)
    leader.start()


def source_partitioned(world: FaultEnvironment) -> None:
    for proxy in world.proxies:
        proxy.cut()
    _sleep_randomly(world)
    for proxy in world.proxies:
        proxy.mend()


def redirected_to_other_cluster(world: FaultEnvironment) -> None:
    for proxy in world.proxies:
        proxy.lead(world.other_target)
    _sleep_randomly(world)
    for proxy, target in zip(world.proxies, world.targets, strict=True):
        proxy.lead(target)


def compacted_while_down(world: FaultEnvironment) -> None:
    world.catch_up()
    known = world.archiver.last_revision()
    world.archiver.kill()
    world.load.write_more(20)
    revision = world.source.revision()
    with suppress(grpc.RpcError):
        world.load.compact(revision)
    _start(world)
    world.catch_up()
    world.may_be_lost.update(range(known + 1, max(revision, world.archiver.read().catalog.bases[-1].compacted)))


def source_restored(world: FaultEnvironment) -> None:
    """Restore all members with a revision bump while the backup keeps running."""
    snapshot = world.folder / "saved.db"
    assert etcdctl(world.members[0].endpoint, "snapshot", "save", str(snapshot)).returncode == 0
    revision = read_revision_range(snapshot).revision
    bump_snapshot(snapshot, BUMP)
    world.catch_up()
    is_old = world.program in ("etcd-3.4", "etcd-3.5")
    tool = [from_conda("etcdctl") if is_old else require_tool("etcdutl")]
    for member in world.members:
        restore_in_place(member, snapshot, command_under_test() if world.program == "pyetcd" else tool)
    with ThreadPoolExecutor() as together:
        list(together.map(Server.start, world.members))
    world.restores.append(range(revision + 1, revision + BUMP))
    world.catch_up()


def second_recorder(world: FaultEnvironment) -> None:
    rival, world.gateway.faults = world.new_archiver(), GOOD
    rival.launch()
    assert rival.process.wait(PATIENCE) == 1 and "is locked by" in rival.log_text(), rival.log_text()


def bucket_unavailable(world: FaultEnvironment) -> None:
    world.gateway.faults = DOWN
    _sleep_randomly(world)
    _sleep_randomly(world)
    if world.random.random() < 0.5:
        recorder_killed(world)
    world.gateway.faults = FLAKY


def replaced_while_paused(world: FaultEnvironment) -> None:
    frozen, world.archiver = world.archiver, world.new_archiver()
    os.kill(frozen.pid, signal.SIGSTOP)
    time.sleep(3)  # wait for the paused process's delayed requests to arrive
    _start(world)
    os.kill(frozen.pid, signal.SIGCONT)
    assert frozen.process.wait(PATIENCE) == 1 and "has taken over the lock" in frozen.log_text(), frozen.log_text()


def certificates_rotated(world: FaultEnvironment) -> None:
    """Replace the servers' CA, and renew the client certificate after a period with an expired certificate."""
    assert world.tls is not None
    world.tls.expire_client_certificate()
    world.tls.replace_server_authority()
    source_partitioned(world)
    world.tls.renew_client_certificate()
    world.catch_up()


def clock_moved(world: FaultEnvironment) -> None:
    """Set the clock ahead and then correct it. A process that starts in between believes the wrong time."""
    timeline = world.archiver.read().catalog.newest_timeline
    world.clock.shift(world.random.choice((30, 3600, 86400, 365 * 86400)))
    is_restarted = world.random.random() < 0.5
    if is_restarted:
        world.archiver.kill()
        _start(world)
    _sleep_randomly(world)
    if is_restarted:
        world.clock_changes += 1
    else:
        assert world.archiver.metric("safe_until_timestamp_seconds") <= time.time() + 1, "the time is in the future"
    world.clock.shift(0)
    if is_restarted:
        assert until(lambda: world.archiver.read().catalog.restorable_ranges()[-1].timeline > timeline), (
            "no new timeline"
        )
    assert until(lambda: world.archiver.read().catalog.until <= time.time() * 1000 + 1000), "the time stays ahead"


def file_corrupted(world: FaultEnvironment) -> None:
    """Damage the last change file or the last snapshot. The check must fail, and the backup must recover."""
    world.may_compact, world.gateway.faults = False, GOOD
    world.load.write_more(20)
    world.catch_up()
    world.random.choice((_damage_last_change_file, _damage_last_snapshot))(world)
    world.may_compact = True


def _damage(world: FaultEnvironment, name: str) -> bytes:
    """Change a byte of a file, truncate the file or delete it. Return the original contents."""
    data = world.read_raw(name)
    at = world.random.randrange(len(data))
    damaged = world.random.choice((data[:at] + bytes([data[at] ^ 1]) + data[at + 1 :], data[:at], None))
    world.write_raw(name, damaged)
    return data


def _stop(world: FaultEnvironment) -> None:
    world.gateway.faults = GOOD
    assert world.archiver.stop() == 0, world.archiver.log_text()


def _assert_check_fails(world: FaultEnvironment, name: str) -> None:
    checked = backup("check", *world.archiver.words)
    assert checked.returncode == 1, f"the check accepted the damaged file {name}: {checked.stdout}"


def _damage_last_change_file(world: FaultEnvironment) -> None:
    world.load.write_more(1)
    world.catch_up()  # The last file now has only revisions that the source has not compacted.
    _stop(world)
    name = world.archiver.read().catalog.changes[-1].name
    _damage(world, name)
    _assert_check_fails(world, name)
    _start(world)
    world.catch_up()


def _damage_last_snapshot(world: FaultEnvironment) -> None:
    _stop(world)
    base = world.archiver.read().catalog.bases[-1]
    data = _damage(world, base.name)
    _assert_check_fails(world, base.name)
    _start(world)
    assert until(lambda: world.archiver.read().catalog.bases[-1].timestamp > base.timestamp), (
        "no new snapshot was taken"
    )
    _stop(world)
    if base.name in world.archiver.read().catalog.manifest.files:  # Otherwise, the snapshot has expired.
        world.write_raw(base.name, data)
    _start(world)


ANYWHERE = [
    recorder_killed,
    leader_killed,
    source_partitioned,
    redirected_to_other_cluster,
    compacted_while_down,
    second_recorder,
] * 2
OF_BUCKETS = [bucket_unavailable] * 4 + [replaced_while_paused]
