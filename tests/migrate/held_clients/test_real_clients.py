"""Real clients keep running behind HAProxy during a move from etcd 3.5.16 to 3.7, back, and forward again."""

from __future__ import annotations

import itertools
import secrets
import signal
from contextlib import ExitStack

import pytest

from pyetcd.client import Client
from pyetcd.launch.program import Program
from tests.clusters.raw_requests import put_all
from tests.migrate.held_clients.holding_proxy import PATIENT, HoldingProxy, Requests
from tests.migrate.held_clients.patroni import Patroni
from tests.migrate.methods.move.move_process import Move
from tests.migrate.source_clusters import advertising_server
from tests.migrate.workload import until
from tests.servers import etcdctl
from tests.upstream_tools import require_tool

pytestmark = [pytest.mark.all, pytest.mark.usefixtures("current_haproxy")]

PASSWORD = "test-password"


class HeldMove:
    """A seeded move whose target follows. With ``has_password``, all clients log in as root, which no fence stops."""

    def __init__(self, folder, stack, *, has_password):
        source, target = (advertising_server(folder / name) for name in ("source", "target"))
        source.command = (str(require_tool("etcd-3.5.16")),)
        stack.enter_context(source)
        stack.callback(target.kill)
        flags = [f"--seed={folder / 'seed.db'}"]
        if has_password:
            put_all(source.endpoint, [("filler", "1")] * 1000)  # The target never reaches the tokens' Raft index.
            for command in (f"user add root:{PASSWORD}", "auth enable"):
                assert etcdctl(source.endpoint, *command.split()).returncode == 0
            (folder / "password").write_text(PASSWORD)
            (folder / "jwt.key").write_text(secrets.token_hex(32))
            target.flags += (f"--auth-token=jwt,priv-key={folder / 'jwt.key'},sign-method=HS256",)
            for side in ("", "to-"):
                flags += [f"--{side}user=root", f"--{side}password-file={folder / 'password'}"]
        self.proxy = stack.enter_context(HoldingProxy(source.endpoint, folder / "proxy", *PATIENT))
        self._move = stack.enter_context(Move(source, target, folder / "move", *flags))
        self._move.restore_target()

    def refusal(self):
        return self._move.refusal("cutover", self.proxy.cutover_flag, "--max-pause=15")

    def switches(self):
        """Yield after each switch, and after the completion."""
        for name, flags in (("cutover", [self.proxy.cutover_flag]), ("rollback", ()), ("cutover", ())):
            assert self._move.send(name, *flags)["lockstep"]
            yield
        self._move.send("stop", "--complete")
        self._move.source.kill()
        yield


class GoLock(Program):
    def arguments(self):
        return [*self.command, *self.flags, "--dial-timeout=60s", "lock", "--ttl=10", "/jobs"]

    def is_ready(self):
        return True

    def has_acquired(self):
        return any(line.startswith("/jobs/") for line in self.log_text().splitlines())


@pytest.mark.parametrize("has_password", [True, pytest.param(False, marks=pytest.mark.release)])
def test_go_lock_keeps_one_holder_and_the_python_client_sees_no_error(tmp_path, has_password):
    with ExitStack() as stack:
        move = HeldMove(tmp_path, stack, has_password=has_password)
        login = {"user": "root", "password": PASSWORD} if has_password else {}
        client = stack.enter_context(Client(move.proxy.endpoint, timeout=60, **login))
        flags = [f"--endpoints={move.proxy.endpoint}", *(f"--{name}={value}" for name, value in login.items())]
        holder = stack.enter_context(GoLock([str(require_tool("etcdctl"))], tmp_path / "holder", flags))
        assert until(holder.has_acquired)
        waiter = stack.enter_context(GoLock(holder.command, tmp_path / "waiter", flags))
        assert until(lambda: len(list(client.items("/jobs/"))) == 2)
        candidates, numbers = list(client.items("/jobs/")), itertools.count()
        own_lock = stack.enter_context(client.lock("/own", ttl=10))
        watch = stack.enter_context(client.watch("counter"))

        with Requests(lambda: client.put("counter", str(next(numbers)))) as writer:
            for _ in move.switches():
                writer.await_progress()
                assert list(client.items("/jobs/")) == candidates
        assert writer.errors == []
        written = range(next(numbers))
        assert [int(change.item.value) for change in itertools.islice(watch, len(written))] == list(written)

        assert not own_lock.lost.wait(11)  # Only renewals in the target keep the leases alive for this long.
        assert holder.process.poll() is None and waiter.process.poll() is None and not waiter.has_acquired()
        holder.process.send_signal(signal.SIGINT)
        assert until(waiter.has_acquired), waiter.log_text()


def test_patroni_with_a_password_keeps_its_primary(tmp_path):
    with ExitStack() as stack:
        move = HeldMove(tmp_path, stack, has_password=True)
        patroni = stack.enter_context(Patroni(move.proxy.endpoint, "root", PASSWORD, tmp_path / "patroni"))
        started = patroni.primary_since()
        for _ in move.switches():
            cycles = patroni.cycles_as_leader()
            assert until(lambda cycles=cycles: patroni.cycles_as_leader() > cycles + 1), patroni.log_text()
        assert patroni.primary_since() == started != ""
        assert "demot" not in patroni.log_text().lower()


def test_patroni_that_discovers_the_members_undoes_the_cutover_and_keeps_its_primary(tmp_path):
    with ExitStack() as stack:
        move = HeldMove(tmp_path, stack, has_password=True)
        patroni = Patroni(move.proxy.endpoint, "root", PASSWORD, tmp_path / "patroni", use_proxies=False)
        started = stack.enter_context(patroni).primary_since()
        refusal = move.refusal()
        assert "was undone" in refusal and "use_proxies" in refusal
        cycles = patroni.cycles_as_leader()
        assert until(lambda: patroni.cycles_as_leader() > cycles + 1)
        assert patroni.primary_since() == started != ""
