"""The members of tests/simulation, with client ports that behave like those of etcd."""

import asyncio
from functools import partial
from unittest.mock import patch

from pyetcd.api.rpc.errors import status
from pyetcd.api.rpc.wait_for_auth_token import wait_for_token
from pyetcd.client.core.rpc_methods import AUTHENTICATE, KEEP_ALIVE, WATCH
from pyetcd.errors import NoLeader
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.server.peers.no_leader_timeout import MAX_LEADERLESS_ELECTIONS
from pyetcd.state.auth.jwt_keys import create_signer
from pyetcd.state.auth.jwt_tokens import JWTTokens
from tests.api.rpc.recorded_call import RecordedCall
from tests.simulation.network import Network
from tests.simulation.node import Node
from tests.simulation.thresholds import Tuning

USER, PASSWORD = "root", "password"
TUNING = Tuning(segment_bytes=100_000, checkpoint_entries=200, kept_entries=10_000, compaction_batch=1000)
TICK_SECONDS = 0.25
JWT_SECONDS = 300.0
# As in NoLeaderTimer, a pending write must not get "no leader", which tells the client that it was not applied.
LEADERLESS_STREAMS = (WATCH.path, KEEP_ALIVE.path)


class NoHistory:
    """Ignores every event. The members' own simulation checks them against the reference model."""

    def __getattr__(self, name):
        return self

    def __call__(self, *arguments):
        return None


class Endpoint:
    """The client port of one member."""

    def __init__(self, node):
        self.node, self.address = node, f"127.0.0.{node.id}:2379"
        self.connections = []
        self.is_frozen = self.is_draining = False
        self.login_seconds = 0.0
        self._logins_end_at = self._had_leader_at = 0.0
        self._tick()

    @property
    def is_listening(self):
        return self.node.is_up and bool(self.node.methods) and not self.is_draining

    def start(self):
        self.is_draining, self._logins_end_at = False, 0.0
        self.node.start()

    def stop(self, *, cleanly):
        self.node.stop() if cleanly else self.node.crash()
        for connection in self.connections:
            connection.reset()

    def freeze(self):
        self.is_frozen = True
        self.node.loop.pause()

    def resume(self):
        self.is_frozen = False
        self.node.loop.resume()

    def login_delay(self):
        """Queue a login, and return the time until it is done. As in etcd, an abandoned login costs the same."""
        now = self.node.clock.time
        self._logins_end_at = max(now, self._logins_end_at) + self.login_seconds
        return self._logins_end_at - now

    @property
    def login_backlog(self):
        """The seconds until all queued logins are done."""
        return max(0.0, self._logins_end_at - self.node.clock.time)

    @property
    def abandoned_login_seconds(self):
        """The part of the backlog for which no client waits any longer. It delays the logins that are still needed."""
        awaited = sum(stream.path == AUTHENTICATE.path for each in self.connections for stream in each.streams)
        return max(0.0, self.login_backlog - awaited * self.login_seconds)

    def handler(self, path):
        """Return the method at ``path``, and the function that starts a call, with the checks of the real router."""
        method = self.node.methods[path.encode()]
        start = wait_for_token(self.node.guard, method, method.start)
        return method, lambda call, *body: start(call, *body) if self.node.member.leader else _fail_without_leader(call)

    def _tick(self):
        clock = self.node.clock
        clock.at(clock.time + TICK_SECONDS, self._tick)
        if not self.node.is_up or self.is_frozen or self.node.member.leader:
            self._had_leader_at = clock.time
        for connection in self.connections:
            connection.check_keepalive()
            if clock.time > self._had_leader_at + MAX_LEADERLESS_ELECTIONS:
                for stream in connection.streams:
                    if stream.path in LEADERLESS_STREAMS:
                        self.node.loop.soon(_fail_without_leader, stream.call)


def _fail_without_leader(call):
    call.abandon(*status(NoLeader()))


class Cluster:
    """One or three members. The cluster's own requests bypass the client ports, so only member failures affect them."""

    def __init__(self, directory, clock, random, size):
        self.wall_clock = 0.0  # Only JWTs use it, so they expire only if a test advances it.
        ids = list(range(1, size + 1))
        self.network, self.nodes = Network(clock, random, ids), {}
        for id in ids:
            arguments = str(id), id, clock, directory / str(id), NoHistory(), TUNING
            if size == 1:
                node = Node(*arguments)
            else:
                from tests.simulation.cluster_node import ClusterNode  # This import needs the Raft extension.

                node = ClusterNode(self.nodes, self.network, ids, bool, *arguments)
            node.progress_seconds = random.choice((600.0, 600.0, 1.0))
            self.nodes[id] = node
            node.start()
        self.endpoints = [Endpoint(node) for node in self.nodes.values()]

    def use_jwts(self):
        """Return a context in which the members issue JWTs, also after a restart."""
        tokens = partial(
            JWTTokens, "HS256", create_signer("HS256", b"", b"secret"), JWT_SECONDS, lambda: self.wall_clock
        )
        for node in self.nodes.values():
            node.member.auth.tokens = tokens()
        return patch("tests.simulation.node.SimpleTokens", lambda *_: tokens())

    def running(self):
        return [each for each in self.endpoints if each.is_listening and not each.is_frozen]

    def leader(self):
        leaders = [each for each in self.running() if each.node.member.is_leader]
        return max(leaders, key=lambda each: each.node.member.engine.term, default=None)

    def is_healthy(self, absent=None):
        """Return whether all members except ``absent`` serve requests and have the same leader."""
        leader, running = self.leader(), self.running()
        others = [each for each in self.endpoints if each is not absent]
        return bool(leader) and all(each in running and each.node.member.leader == leader.node.id for each in others)

    def send(self, path, request, kind):
        """Send a request to the leader as root, and return its call. Without a leader, the call stays open."""
        call = RecordedCall(kind)
        call.user = USER
        if leader := self.leader():
            method = leader.node.methods[b"/etcdserverpb." + path]
            leader.node.loop.soon(partial(method.start, call, request.SerializeToString()))
        return call

    async def ask(self, path, request, kind):
        call = self.send(path, request, kind)
        while call.open:
            await asyncio.sleep(0.01)
        assert call.sent, f"{path} failed on a healthy cluster: {call.status}"
        return call.sent[0]

    def compact(self, revision):
        self.send(b"KV/Compact", rpc.CompactionRequest(revision=revision), rpc.CompactionResponse)

    def expire_tokens(self):
        self.wall_clock += JWT_SECONDS
        for node in self.nodes.values():
            node.member.auth.tokens.invalidate_user(USER)

    async def add_user(self):
        await self.ask(b"Auth/UserAdd", rpc.AuthUserAddRequest(name=USER, password=PASSWORD), rpc.AuthUserAddResponse)
        grant = rpc.AuthUserGrantRoleRequest(user=USER, role="root")
        await self.ask(b"Auth/UserGrantRole", grant, rpc.AuthUserGrantRoleResponse)

    async def enable_auth(self):
        await self.ask(b"Auth/AuthEnable", rpc.AuthEnableRequest(), rpc.AuthEnableResponse)

    def close(self):
        for node in self.nodes.values():
            if node.is_up:
                node.crash()
