"""The lock of etcd's Go client, which ``etcdctl lock`` uses, during an exact move."""

from __future__ import annotations

import signal
from contextlib import ExitStack, closing

import pytest

from pyetcd.launch.program import Program
from tests.migrate.guarantees.application import PREFIX
from tests.migrate.guarantees.environment import Environment
from tests.migrate.guarantees.operator_steps import OperatorSteps
from tests.migrate.guarantees.plan import Plan
from tests.migrate.guarantees.session import eventually
from tests.migrate.proxy import Proxy
from tests.upstream_tools import require_tool


class Candidate(Program):
    def arguments(self):
        return [*self.command, *self.flags, "--dial-timeout=60s", "lock", "--ttl=600", "/jobs"]

    def has_acquired(self):
        return any(line.startswith("/jobs/") for line in self.log_text().splitlines())


def lock_keys(cluster):
    kvs = eventually("a read", cluster.root.get_all).kvs
    return sorted((kv for kv in kvs if kv.key.startswith(b"/jobs/")), key=lambda kv: kv.create_revision)


def delay_compactions(env):
    """Let each compaction wait for the move's backlog, because a compaction that overtakes it ends lockstep."""
    compact, folder = env.app.compact, env.migration.data_dir / "migrate"

    def wait_and_compact():
        env.app.put([key := f"{PREFIX}before-compaction/{len(env.app.history)}"])
        files = folder / "backlog.db-wal", folder / "backlog.db"
        eventually("the backlog", lambda: any(key.encode() in file.read_bytes() for file in files))
        compact()

    env.app.compact = wait_and_compact


@pytest.mark.all
def test_holder_keeps_its_lock_across_an_exact_move_and_the_waiter_acquires_it_after_the_release(tmp_path):
    plan = Plan(1, "exact-move", upstream=True, authentication=False, fence="auth", prefix=False, steps=())
    with ExitStack() as cleanup:
        env = Environment(plan, tmp_path, cleanup)
        env.start_source()
        delay_compactions(env)
        address = cleanup.enter_context(closing(Proxy(env.source.endpoint)))

        def start_candidate(number):
            flags = [f"--endpoints={address.endpoint}"]
            candidate = Candidate([str(require_tool("etcdctl"))], tmp_path / f"candidate-{number}", flags)
            candidate.launch()
            cleanup.callback(candidate.kill)
            eventually("the candidate's key", lambda: len(lock_keys(env.source)) == number)
            return candidate

        holder = start_candidate(1)
        eventually("the lock", holder.has_acquired)
        operator = OperatorSteps(env)
        operator.start_migration()
        waiter = start_candidate(2)
        before = lock_keys(env.source)

        operator.cutover()
        address.lead(env.target.endpoint)
        operator.complete()
        assert lock_keys(env.target) == before
        assert holder.process.poll() is None and waiter.process.poll() is None and not waiter.has_acquired()

        holder.process.send_signal(signal.SIGINT)
        eventually("the waiter to acquire the lock", waiter.has_acquired)
        assert lock_keys(env.target) == before[1:]
