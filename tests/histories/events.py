"""A seeded generator of what happens to an etcd cluster over the years."""

from contextlib import suppress
from random import Random

import grpc

from pyetcd.pb import rpc_pb2 as rpc
from tests.histories.cluster import AgedCluster, patiently, tool_of_3_4
from tests.restores import bump_snapshot
from tests.upstream_tools import require_tool

FIRST_RELEASES = ("3.4.16", "3.5.16", "3.6.0")


class History:
    """Each event returns False if it is impossible in the cluster's current state."""

    def __init__(self, seed, folder):
        self._random = random = Random(seed)
        flags = (f"--snapshot-count={random.choice((20, 20, 60, 100_000))}",)
        self.cluster = AgedCluster(FIRST_RELEASES[seed % 3], folder, random.choice((1, 3)), flags)
        self.told = [f"{len(self.cluster.members)} x {self.cluster.release}"]
        self._bumped_restores = (seed + 1) % 4
        self.told[0] += f" after {self._bumped_restores} restores with a bump"
        self._founders = {name: (each, each.peer_port) for name, each in self.cluster.members.items()}
        self._has_stale_records = False  # etcd 3.6 would trust them, and not be a healthy cluster.

    def build(self):
        cluster, random = self.cluster, self._random
        cluster.start()
        lease = cluster.ask("Lease/LeaseGrant", rpc.LeaseGrantRequest(TTL=86400)).ID
        cluster.ask("KV/Put", rpc.PutRequest(key=b"/k/leased", lease=lease))
        for _ in range(self._bumped_restores):
            self._restore_with_bump()
        events = [self.upgrade, self.grow, self.replace, self.restore] * 2
        events += [self.shrink, self.update, self.force_new_cluster, self.enable_auth]
        while len(self.told) < 6:
            self._happen(random.choice(events))
        for event, chance in ((self.grow, 0.7), (self.upgrade, 0.7 * (cluster.release == "3.4.16"))):
            if random.random() < chance:
                self._happen(event)
        for event, chance in ((self.compact, 0.5), (self.raise_alarm, 0.15)):
            if random.random() < chance:
                self.told.append(event.__name__)
                event()
        cluster.settle()

    def _happen(self, event):
        self.told.append(event.__name__)
        if event() is False:
            self.told.pop()
        else:
            self.cluster.write(self._random.choice((2, 25)))
            self.cluster.settle()

    def upgrade(self):
        cluster = self.cluster
        later = {"3.4.16": ["3.5.16", "3.5.16", "3.5"], "3.5.16": ["3.5", "3.6.0"], "3.5": ["3.6.0"]}
        choices = [each for each in later.get(cluster.release, ()) if each != "3.6.0" or not self._has_stale_records]
        if not choices or (cluster.release != "3.4.16" and self._random.random() < 0.6):
            return False
        cluster.kill()
        cluster.release = self._random.choice(choices)
        self.told[-1] += f" to {cluster.release}"
        cluster.start()

    def grow(self):
        cluster = self.cluster
        if len(cluster.members) == 3:
            return False
        while len(cluster.members) < 3:
            name = cluster.add_learner()
            # The cluster rejects a second learner, but the request stays in the log.
            with suppress(grpc.RpcError):
                cluster.send("Cluster/MemberAdd", rpc.MemberAddRequest(peerURLs=["http://127.0.0.1:1"], isLearner=True))
            cluster.promote(name)

    def shrink(self):
        if len(self.cluster.members) < 3:
            return False
        self.cluster.remove(self._random.choice(list(self.cluster.members)))

    def replace(self):
        return self.shrink() is None and self.grow()

    def update(self):
        if len(self.cluster.members) == 2:
            return False
        self._has_stale_records |= self.cluster.release == "3.5.16"
        self.cluster.move_peer(list(self.cluster.members)[-1])

    def restore(self):
        """Restore the current members, one of them, or the founders, whose IDs may have been removed since."""
        cluster, names = self.cluster, list(self.cluster.members)
        snapshot = cluster.save()
        cluster.kill()
        members = self._random.choice(("all", "one", "founders", "founders"))
        self.told[-1] += f" of {members}"
        if members == "one":
            cluster.members = {names[0]: cluster.members[names[0]]}
        elif members == "founders":
            cluster.members = {name: server for name, (server, _) in self._founders.items()}
            for server, port in self._founders.values():
                server.peer_port = port
        self._has_stale_records = cluster.release != "3.6.0"
        self._start_from(snapshot)

    def _restore_with_bump(self):
        self.cluster.write(2)
        snapshot = self.cluster.save()
        self.cluster.kill()
        bump_snapshot(snapshot, 10**13)
        self._start_from(snapshot)

    def _start_from(self, snapshot):
        cluster = self.cluster
        cluster.restore(snapshot, require_tool("etcdutl") if cluster.release == "3.6.0" else tool_of_3_4("etcdctl"))
        cluster.start()

    def force_new_cluster(self):
        cluster, name = self.cluster, self._random.choice(list(self.cluster.members))
        if len(cluster.members) == 1:
            return False
        cluster.members[name].stop()
        cluster.kill()
        cluster.members = {name: cluster.members[name]}
        cluster.start("--force-new-cluster")

    def enable_auth(self):
        cluster = self.cluster
        if cluster.has_auth:
            return False
        user, role = rpc.AuthUserAddRequest(name="root", password="secret"), rpc.AuthRoleAddRequest(name="root")
        cluster.change("Auth/UserAdd", user, lambda: cluster.contents()[1])
        cluster.change("Auth/RoleAdd", role, lambda: cluster.ask("Auth/RoleList", rpc.AuthRoleListRequest()).roles)
        cluster.ask("Auth/UserGrantRole", rpc.AuthUserGrantRoleRequest(user="root", role="root"))
        _repeat_until_redundant(cluster, "Auth/AuthEnable", rpc.AuthEnableRequest(), "user name is empty")
        cluster.has_auth = True

    def compact(self):
        revision = self.cluster.ask("KV/Range", rpc.RangeRequest(key=b"x")).header.revision
        _repeat_until_redundant(self.cluster, "KV/Compact", rpc.CompactionRequest(revision=revision), "compacted")

    def raise_alarm(self):
        self.cluster.ask("Maintenance/Alarm", rpc.AlarmRequest(action="ACTIVATE", memberID=1, alarm="NOSPACE"))
        self.cluster.has_alarm = True


def _repeat_until_redundant(cluster, method, request, redundant):
    """Send a request whose repetition fails with the text ``redundant``."""

    def attempt():
        try:
            cluster.send(method, request)
        except grpc.RpcError as error:
            if redundant not in error.details():
                raise

    patiently(attempt)
