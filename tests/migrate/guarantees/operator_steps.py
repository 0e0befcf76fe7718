"""The steps in which an operator runs commands, follows their advice and moves the application."""

from __future__ import annotations

import signal
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any

import grpc
from pyetcd.migrate.errors import MigrateError

from pyetcd.pb import rpc_pb2 as rpc
from tests.migrate.cluster_contents import people
from tests.migrate.guarantees import history as h
from tests.migrate.guarantees.application import LOCK_PREFIX, LONG_TTL, PREFIX
from tests.migrate.guarantees.environment import Environment
from tests.migrate.guarantees.session import Stuck, eventually, is_refusal

ACCEPT = "--accept-renumbering"
LEFT_LOCKSTEP = "left lockstep"
RETRY_SECONDS = 1.5
FOREIGN_LEASE, FOREIGN_KEY = 77, b"/other/key"


class OperatorSteps:
    def __init__(self, environment: Environment) -> None:
        self.env, self.plan = environment, environment.plan
        self.app, self.migration, self.random = environment.app, environment.migration, environment.random

    def start_migration(self) -> None:
        source, target, snapshot = self.env.source, self.env.target, self.migration.snapshot
        self._record_users()
        if self.plan.scenario == "exact-move":
            self.migration.launch()
            eventually("the seed file", lambda: self.migration.require_running() or snapshot.exists())
            self.app.small_writes()
            self.random.choice((self.app.compact, self.app.hold_lease))()
            target.start(snapshot)
        else:
            if self.plan.scenario == "exact-export":
                eventually("a snapshot", lambda: source.save_snapshot(snapshot))
                target.start(snapshot)
                self.app.small_writes()
            elif target:
                target.start()
                if self.plan.authentication:
                    target.enable_authentication()
            self.migration.launch()
        self.env.under_load(self.migration.await_replication)
        if self.plan.forwards:
            self.app.session = self.env.sessions["new"]
        if self.plan.prefix or (self.plan.method == "export" and self.random.random() < 0.4):
            self._add_client_of_target()

    def _add_client_of_target(self) -> None:
        self.env.catch_up()
        self.env.reached.add("target with another client")
        root = self.env.target.root
        root.ensure("Lease/LeaseGrant", rpc.LeaseGrantRequest(ID=FOREIGN_LEASE, TTL=100 * LONG_TTL))
        if not self.plan.restores_target:  # a put would end lockstep
            root.ensure("KV/Put", rpc.PutRequest(key=FOREIGN_KEY, value=b"1", lease=FOREIGN_LEASE), done="not found")

        def capture() -> object:
            root = self.env.cluster("new").root  # a rollback may have fenced the target
            keys = root.call("KV/Range", rpc.RangeRequest(key=FOREIGN_KEY), rpc.RangeResponse).kvs
            return list(map(str, keys)), root.time_to_live(FOREIGN_LEASE).grantedTTL

        self.env.protect("the target's own key and lease TTL", capture)

    def _record_users(self) -> None:
        if cluster := self.env.clusters.get(self.env.primary):
            self.env.record_unowned("the primary's users and roles", lambda: people(cluster.root))

    def _require_success(self, name: str, result: dict[str, Any]) -> dict[str, Any]:
        if result["exit_status"]:
            self.env.reached.add(f"{name} repeated")
            raise MigrateError(result["stderr"].strip() or str(result))
        return result

    def _repeat(self, name: str, *flags: str) -> None:
        eventually(name, lambda: self._require_success(name, self.migration.subcommand(name, *flags)), RETRY_SECONDS)

    def verify(self) -> None:
        self.env.catch_up()
        self._repeat("verify")

    def complete(self) -> None:
        self.env.catch_up()
        self._repeat("stop", "--complete")
        if self.plan.method == "move":
            self.migration.await_exit()
        self._probe_writes()

    # -- switches ----------------------------------------------------------------------------------------------------

    def cutover(self) -> None:
        self.verify()
        self._switch("cutover")

    def rollback(self) -> None:
        self._switch("rollback")

    def killed_cutover(self) -> None:
        self._interrupt("cutover", self.migration.kill)

    def killed_rollback(self) -> None:
        self._interrupt("rollback", self.migration.kill)

    def disconnected_cutover(self) -> None:
        self._interrupt("cutover", self.env.disconnect)

    def disconnected_rollback(self) -> None:
        self._interrupt("rollback", self.env.disconnect)

    def end_export(self) -> None:
        self.env.catch_up()
        self.migration.process.send_signal(self.random.choice((signal.SIGTERM, signal.SIGINT)))
        status, log = self.migration.await_exit(), self.migration.log_text(self.migration.log_start)
        if status:
            raise Stuck(f"the export exited with {status}: {log[-600:]}")
        self._record_users()
        lockstep = self.migration.subcommand("status")["lockstep"]
        self._move_application("end of export", lockstep, warned=LOCK_PREFIX in log)

    def _stays_fenced(self, side: str) -> bool:
        """Return whether a side must refuse writes after the application has switched away from that side."""
        return self.plan.fence == "auth" or (side == "new" and self.plan.scenario == "mirror")

    def _while_switching(self, action: Callable[[], Any]) -> Any:
        """Without forwarding or a lasting fence, the operator must pause the application's writes."""
        is_safe = self.plan.forwards or self._stays_fenced(self.env.primary)
        return self.env.under_load(action) if is_safe else action()

    def _flags(self, name: str) -> list[str]:
        fence = [f"--fence={self.plan.fence}"] if name == "cutover" else []
        return fence + (["--allow-shared-fence", "--allow-shared-compaction"] if self.plan.prefix else [])

    def _switch(self, name: str) -> None:
        flags, accepts_risk = self._flags(name), self.random.random() < 0.5

        def attempt() -> dict[str, Any]:
            result = self._while_switching(partial(self.migration.subcommand, name, *flags))
            if result["exit_status"]:
                self._await_writes()
                if ACCEPT in result["stderr"] and LOCK_PREFIX in result["stderr"]:
                    self.env.reached.add(f"{name} refused because of waiting candidates")
                    if accepts_risk:
                        flags.append(ACCEPT)
                    else:
                        self.app.stop_waiting_candidates()
                elif "verif" in result["stderr"] and name == "cutover":
                    self.verify()
                self.env.catch_up()
            return self._require_success(name, result)

        result = eventually(f"the {name}", attempt, RETRY_SECONDS)
        self._move_application(name, self._lockstep(name, result), warned=ACCEPT in flags)

    def _lockstep(self, name: str, result: dict[str, Any]) -> bool | None:
        return (name, self.plan.method) == ("cutover", "mirror") or result.get("lockstep")

    def _interrupt(self, name: str, fault: Callable[[], object]) -> None:
        """Inject a fault during a cutover or rollback, and repeat the command unless the switch has happened."""
        is_cutover = name == "cutover"
        flags = self._flags(name)
        state_file = self.migration.data_dir / "migrate" / "state.json"
        # A saved change marks a critical part of the command, regardless of the machine's speed.
        awaits_save = self.random.random() < 0.6
        delay = self.random.expovariate(30 if awaits_save else 4)

        def run_command() -> dict[str, Any]:
            with ThreadPoolExecutor(1) as pool:
                before = state_file.read_bytes()
                command = pool.submit(self.migration.subcommand, name, *flags)
                if awaits_save:
                    eventually(f"the {name}", lambda: command.done() or state_file.read_bytes() != before, 0.003)
                time.sleep(delay)
                fault()
            if self.migration.process is None:
                self.migration.launch()
            return command.result()

        (self.verify if is_cutover else self.env.catch_up)()
        result = self._while_switching(run_command)
        switched = (self.migration.await_replication() == "reversing") == is_cutover
        self.env.reached.add(f"interrupted {name} {'finished' if switched else 'undone'}")
        if switched or result["exit_status"] == 0:
            eventually("the removal of the fence", lambda: self._accepts_writes(self.env.standby))
            self._move_application(name, self._lockstep(name, result), warned=False)
        else:
            self._await_writes()
            getattr(self, name)()

    def _await_writes(self) -> None:
        eventually("the primary to accept writes after a failed command", self.app.put_marker)

    def _move_application(self, name: str, lockstep: bool | None, *, warned: bool) -> None:
        """Continue on the other side. ``lockstep`` is None if the command did not report that state."""
        env, app = self.env, self.app
        env.primary, env.standby = env.standby, env.primary
        app.session = env.sessions["new" if self.plan.forwards else env.primary]
        app.history.append(h.Switch(exact=bool(lockstep)))
        if lockstep is not None:
            env.reached |= {f"{name} in lockstep"} if lockstep else {f"{name} out of lockstep", LEFT_LOCKSTEP}
        if self.plan.prefix:  # only the leases of the copied keys are replicated
            app.abandon_unused_leases()
        if self.plan.prefix and self.plan.method == "export":  # the export does not compact a shared target
            app.restart()
        elif warned:
            env.reached.add("candidates restarted after a warning")
            app.restart_candidates()
        app.compare_outdated_revisions()
        app.renew_leases()
        app.poll_locks()
        self._probe_writes()
        app.resume_watches()
        self._record_users()

    def _accepts_writes(self, side: str) -> bool:
        """Delete a key that does not exist, which tests the permission to write but creates no revision."""

        def attempt() -> str:
            try:
                self.env.sessions[side].delete(f"{PREFIX}absent".encode())
            except grpc.RpcError as error:
                if not is_refusal(error):
                    raise
                return "refused"
            return "accepted"

        return eventually(f"an answer from the {side} cluster", attempt) == "accepted"

    def _probe_writes(self) -> None:
        sides = [side for side in ("old", "new") if side == self.env.primary or self._stays_fenced(side)]
        self.app.history.append(h.WriteProbe(self.env.primary, list(filter(self._accepts_writes, sides))))
