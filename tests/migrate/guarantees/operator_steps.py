"""The steps in which an operator starts, maintains and completes a migration."""

from __future__ import annotations

import time

import grpc

from pyetcd.pb import rpc_pb2 as rpc
from tests.migrate.guarantees import history as h
from tests.migrate.guarantees.application import LIVE_PREFIX, LONG_TTL, PREFIX, SHORT_TTL
from tests.migrate.guarantees.environment import Environment
from tests.migrate.guarantees.live_clients import LeaseHolder
from tests.migrate.guarantees.session import eventually

ACCEPT_CLIENTS = "--accept-unfenced-clients"
FOREIGN_LEASE, FOREIGN_KEY = 77, b"/other/key"


class OperatorSteps:
    def __init__(self, environment: Environment) -> None:
        self.env, self.plan = environment, environment.plan
        self.app, self.migration, self.random = environment.app, environment.migration, environment.random

    def start_migration(self) -> None:
        source, target, snapshot = self.env.source, self.env.target, self.migration.snapshot
        self.env.record_users()
        self.env.note_outage()
        if self.plan.scenario == "exact-move":
            self.migration.launch()
            eventually("the seed file", lambda: self.migration.require_running() or snapshot.exists())
            self.app.small_writes()
            self.random.choice((self._compact_after_backlog, self.app.hold_lease))()
            target.start(snapshot)
        else:
            if self.plan.scenario == "exact-export":
                eventually("a snapshot", lambda: source.save_snapshot(snapshot))
                target.start(snapshot)
                self.app.small_writes()
            elif target:
                target.start()
                for key in ("constant/0", "obsolete") if self.plan.overwrites else ():
                    target.root.ensure("KV/Put", rpc.PutRequest(key=f"{PREFIX}{key}".encode(), value=b"foreign"))
                    self.app.history.append(h.ForeignValues([(f"{PREFIX}{key}", "foreign")]))
                if self.plan.authentication:
                    target.enable_authentication()
            self.migration.launch()
        self.env.under_load(self.migration.await_replication)
        if self.plan.forwards:
            self.app.session = self.env.sessions["new"]
            self.env.router.route("new")
        if self.plan.prefix or (
            self.plan.method == "export" and not self.plan.overwrites and self.random.random() < 0.4
        ):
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

    def _compact_after_backlog(self) -> None:
        """Compact revisions that only the move's backlog has, because the target is not running yet."""
        self.app.put([key := f"{PREFIX}before-compaction"])
        revision, folder = self.app.history[-1].revision, self.migration.data_dir / "migrate"
        files = folder / "backlog.db-wal", folder / "backlog.db"
        eventually("the backlog", lambda: any(file.exists() and key.encode() in file.read_bytes() for file in files))
        self.app.compact_at(revision)

    def compact(self) -> None:
        """Compact revisions that have been replicated. A destination in lockstep must repeat the compaction."""
        env, revision = self.env, self.app.read().revision - self.random.choice((0, 0, 3))
        if is_replicating := self.migration.process is not None:
            env.catch_up()
        self.app.compact_at(revision)
        if is_replicating and env.standby in env.clusters and not env.may_have_diverged:
            request = rpc.RangeRequest(key=PREFIX.encode(), revision=revision - 1)

            def is_compacted() -> bool:
                try:
                    env.cluster(env.standby).root.call("KV/Range", request)
                except grpc.RpcError as error:
                    return "has been compacted" in error.details()
                return False

            eventually(f"the destination to repeat the compaction at revision {revision}", is_compacted)

    def outlast_short_lease(self) -> None:
        """Renew a lease for longer than its TTL. Its expiry in the destination would end lockstep."""
        self.env.await_health()
        self.app.hold_short_lease()
        before = self._is_in_lockstep_after(2)  # A lease can still expire because of an earlier outage.
        self.app.history.append(h.HealthyPeriod(before, self._is_in_lockstep_after(SHORT_TTL)))

    def _is_in_lockstep_after(self, seconds: int) -> bool:
        for _ in range(seconds):
            time.sleep(1)
            self.app.renew_leases(SHORT_TTL)
        status = self.env.await_health()
        return status.get("reverse", status)["lockstep"]

    def verify(self) -> None:
        self.env.await_health()
        self.migration.require("verify")

    def complete_with_client_behind(self) -> None:
        """A client that renews a lease in the old cluster must prevent the completion."""
        self.env.await_health()
        client = LeaseHolder(self.env.router, {"new": self.env.cluster("old").root}, f"{LIVE_PREFIX}behind/")
        client.lease = next(iter(self.app.leases))
        client.start()
        try:
            client.await_condition("a renewal in the old cluster", lambda: client.rounds)
            result = self.migration.subcommand("stop", "--complete")
        finally:
            client.stopped.set()
            client.join()
        self.app.history.append(h.UnfencedClient("stop --complete", refused=ACCEPT_CLIENTS in result["stderr"]))

    def complete(self) -> None:
        self.env.await_health()
        self.migration.require("stop", "--complete")
        if self.plan.method == "move":
            self.migration.await_exit()
        self.env.probe_writes()
