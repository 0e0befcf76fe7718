"""The steps that inject faults. Each step repairs its fault before it returns."""

from __future__ import annotations

import shutil
import time
from contextlib import nullcontext

from pyetcd.pb import rpc_pb2 as rpc
from tests.histories.cluster import paused
from tests.migrate.cluster_contents import capture_contents, write_sample_data
from tests.migrate.guarantees import history as h
from tests.migrate.guarantees.application import CONSTANT_KEYS, LOCK_PREFIX, PREFIX, SHORT_TTL, key_range
from tests.migrate.guarantees.clusters import PASSWORD
from tests.migrate.guarantees.environment import Environment
from tests.migrate.guarantees.late_requests import LateRequests
from tests.migrate.guarantees.session import Session, Stuck, eventually
from tests.servers import Server


class FaultSteps:
    def __init__(self, environment: Environment) -> None:
        self.env = environment
        self.app, self.migration, self.random = environment.app, environment.migration, environment.random

    def _resume(self) -> None:
        self.env.note_outage()
        self.migration.launch()
        self.migration.await_replication()

    def _compact_unreplicated_revisions(self) -> None:
        self.env.may_have_diverged = True
        self.app.compact_at(self.app.read().revision - self.random.choice((0, 0, 3)))

    def _work_without_migration(self) -> None:
        """Let the migration fall behind, and sometimes compact the revisions that it needs."""
        if self.app.session.endpoint != self.migration.endpoint:
            self.app.small_writes()
            self.random.choice(
                (self._compact_unreplicated_revisions, self.app.revoke_lease, self.app.contend_for_lock)
            )()

    def kill_migration(self) -> None:
        self.env.write_for(0.05)
        self.env.under_load(self.migration.kill)
        self._work_without_migration()
        self._resume()

    def stop_migration(self) -> None:
        self.env.under_load(self.migration.stop)
        self._work_without_migration()
        self._resume()

    def long_outage(self) -> None:
        """Stop, kill or disconnect the migration until the destination has expired the application's leases."""
        self.env.catch_up()
        destination = self.env.cluster(self.env.standby)
        if end_process := self.random.choice((self.migration.stop, self.migration.kill, None)):
            end_process()
        for proxy in destination.proxies:
            proxy.cut()
        if self.env.plan.upstream:
            self.env.write_for(SHORT_TTL + 1)
        destination.expire(self.app.leases)
        self._work_without_migration()
        for proxy in destination.proxies:
            proxy.mend()
        if end_process:
            self._resume()

    def cut_network(self) -> None:
        self.env.note_outage()
        self.env.under_load(self.env.disconnect)

    def contend_during_stall(self) -> None:
        """Queue up for a new lock within a backlog, which replication merges if it is out of lockstep."""
        self.env.await_health()
        self.env.note_outage()
        with self.env.stalled_replication():
            self.app.burst()
            self.app.add_candidates(f"{LOCK_PREFIX}{len(self.app.history)}/", 3)
        self.env.catch_up()

    def burst_with_deletions(self) -> None:
        """Build a backlog whose result depends on the order of its transactions."""
        self.env.note_outage()
        # A mirror that forwards writes needs its connection to the source for each of them.
        with nullcontext() if self.env.plan.forwards and self.env.primary == "old" else self.env.stalled_replication():
            self.app.churn()

    def late_request(self) -> None:
        requests = LateRequests(self.env)
        requests.abandon()
        requests.deliver()

    def restart_member(self) -> None:
        self.env.note_outage()
        cluster = self.random.choice(list(self.env.clusters.values()))
        self.env.under_load(lambda: cluster.restart_member(self.random))

    def foreign_write(self) -> None:
        """Change or delete one of the application's keys directly in the destination."""
        self.env.catch_up()
        root, key = self.env.cluster(self.env.standby).root, self.random.choice(CONSTANT_KEYS).encode()
        if self.random.random() < 0.6:
            value = f"foreign {len(self.app.history)}"
            root.ensure("KV/Put", rpc.PutRequest(key=key, value=value.encode()))
            self.app.history.append(h.ForeignValues([(key.decode(), value)]))
        else:
            root.ensure("KV/DeleteRange", rpc.DeleteRangeRequest(key=key))
        if self.env.standby == "new":  # a target keeps the change until the source writes the key
            self.app.small_writes()
            self.app.put([key.decode()])

    def foreign_burst(self) -> None:
        """Add many keys to the destination. An old cluster must lose them, and a target must keep them."""
        self.env.await_health()
        root, prefix = self.env.cluster(self.env.standby).root, f"{PREFIX}foreign/{len(self.app.history)}/"
        batches, size = self.random.choice(((12, 100), (150, 1)))
        for batch in range(batches):
            keys = [f"{prefix}{batch}/{n}" for n in range(size)]
            root.ensure("KV/Txn", rpc.TxnRequest(success=[{"request_put": {"key": key.encode()}} for key in keys]))
            if self.env.standby == "old":
                self.app.history.append(h.ForeignValues([(key, "") for key in keys]))
        if self.env.standby == "new":
            name, request = f"the number of keys in {prefix}", rpc.RangeRequest(**key_range(prefix), count_only=True)
            self.app.history.append(h.Unowned(name, batches * size))
            self.env.write_for(1.5)  # Replication looks for foreign changes once a second.
            self.env.await_health()
            self.env.record_unowned(name, lambda: root.call("KV/Range", request, rpc.RangeResponse).count)
            root.ensure("KV/DeleteRange", rpc.DeleteRangeRequest(**key_range(prefix)))

    def fill_disk(self) -> None:
        self.env.note_outage()
        if not self.env.disk.is_small:
            self.env.reached.add("fill_disk skipped, because mounting is not permitted")
            return
        with self.env.disk.full():
            self.env.write_for(self.random.uniform(1.0, 4.0))

    def start_bystander(self) -> None:
        """Start a diverged copy of the source, which has the same cluster ID and a lower or higher revision."""
        member, *peers = self.env.source.members
        copy = Server(member.command, self.env.folder / "bystander", [*member.flags, "--force-new-cluster"])
        self.env.cleanup.callback(copy.kill)
        member.kill()
        shutil.copytree(member.data_dir, copy.data_dir)
        # etcd connects to its former peers while it replays its log, and their messages crash it.
        with paused([each.pid for each in peers]):
            copy.start()
        member.start()
        self._bystander = copy.endpoint
        root = self.env.cleanup.enter_context(Session(copy.endpoint, "root", PASSWORD))
        eventually("the bystander", root.revision)
        write_sample_data(root, "bystander", keys=self.random.choice((1, 1500)))
        self.env.protect("the bystander cluster", lambda: capture_contents(root))

    def mistype_source(self) -> None:
        """Restart with the bystander in --from. A standby must exit, and a primary must warn and keep serving."""
        self.migration.kill()
        urls = self.env.source.urls.split(",")
        for n in self.random.choice(((0,), (2,), (0, 1, 2))):
            urls[n] = f"http://{self._bystander}"
        self.migration.source = ",".join(urls)
        self.migration.launch()
        if self.env.primary == "new":
            eventually("the primary to accept writes", self.app.put_marker)
            if "does not belong to the cluster" not in self.migration.log_text(self.migration.log_start):
                raise Stuck("the primary started without a warning, although --from named another cluster")
            self.env.write_for(1.0)
            self.migration.kill()
        elif (status := self.migration.await_exit()) != 1:
            raise Stuck(f"the migration exited with {status} instead of 1, although --from named another cluster")
        self.migration.source = self.env.source.urls
        self._resume()

    def reroute_to_bystander(self) -> None:
        """Route some of the source's addresses to the bystander for a while, as a DNS change would."""
        source, seconds = self.env.source, self.random.uniform(0.5, 3.0)
        rerouted = self.random.sample(range(3), self.random.randint(1, 3))

        def reroute() -> None:
            for n in rerouted:
                source.proxies[n].lead(self._bystander)
            time.sleep(seconds)
            for n in rerouted:
                source.proxies[n].lead(source.endpoints[n])

        self.env.note_outage()
        self.env.under_load(reroute)
