"""Runs the guides' programs on several asyncio clients, through the outages that a seed selects."""

import asyncio
import logging
import tempfile
import zlib
from collections import Counter
from contextlib import ExitStack
from functools import partial
from itertools import count
from math import inf
from pathlib import Path
from random import Random
from unittest.mock import patch

from pyetcd.base.lease_expiry_hooks import expired_leases
from pyetcd.client import AsyncClient
from pyetcd.client.core import pagination
from pyetcd.client.core.rpc_methods import AUTHENTICATE
from pyetcd.client.core.watch_multiplexer import Subscription
from pyetcd.pb import rpc_pb2 as rpc
from tests.simulation.clock import Clock, Violation
from tests.simulation.disk import close_files_in
from tests.simulation.python_client import lock_programs, programs
from tests.simulation.python_client.cluster import PASSWORD, USER, Cluster
from tests.simulation.python_client.event_loop import SimulatedEventLoop
from tests.simulation.python_client.history import History
from tests.simulation.python_client.outages import CLUSTER_OUTAGES, SINGLE_NODE_OUTAGES
from tests.simulation.python_client.transport import SimulatedTransport
from tests.simulation.seeds import MEMORY_DIRECTORY

CLIENTS, INSTANCES, OUTAGES = 6, 3, 4
LOCKS = ("locks/job", "scheduler")
MAX_REQUESTS_PER_SECOND = 300  # of one client
MAX_REPEATS = 6  # retries of one request at one endpoint without a pause
RECOVERY_SECONDS = 7.0
"""Every program works this long after the cluster has become healthy, plus the time that the logins need.

The time is shorter than the default TTL, so a standby must not wait for a lease that a restart has extended.
"""
HANDOVER_SECONDS = 1.0  # A check waits this long, because a lock has no holder between two jobs.


def run_seed(seed, size):
    """Run one simulation with ``size`` members, and return its events. Raises Violation, with the events as a note."""
    clock = Clock()
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=MEMORY_DIRECTORY)))
        stack.callback(close_files_in, directory)
        stack.enter_context(patch.object(expired_leases, "poll_seconds", inf))  # Test servers enable polling.
        # The default hash is an address, which would make the order of a set of watches differ between runs.
        stack.enter_context(patch.object(Subscription, "__hash__", lambda each: zlib.crc32(each.request)))
        stack.enter_context(patch.object(logging.getLogger("pyetcd.client"), "disabled", True))
        stack.enter_context(patch.object(pagination, "FIRST_PAGE", 2))
        world = World(directory, clock, Random(seed), size)
        stack.callback(world.cluster.close)
        if world.has_jwts:
            stack.enter_context(world.cluster.use_jwts())
        try:
            with asyncio.Runner(loop_factory=partial(SimulatedEventLoop, clock)) as runner:
                runner.run(world.run())
        except Violation as violation:
            violation.add_note("\n".join([f"Seed {seed} with {size} members:", *world.events]))
            raise
    return world.events


class World:
    def __init__(self, directory, clock, random, size):
        self.random, self._clock, self._began = random, clock, clock.time
        self.cluster = Cluster(directory, clock, random, size)
        self.ttl = random.choice((10, 10, 10, 5, 20))
        self._has_passwords = random.random() < 0.7
        self.history = History(self.cluster, clock)
        self.has_jwts = self._has_passwords and random.random() < 0.5
        self.jitter = random.choice((0.0, 0.0, 0.01))  # the longest usual delay of a message
        self._login_seconds = random.choice((0.05, 0.05, 0.5, 2.0)) if self._has_passwords else 0.0
        self._compaction_chance = random.choice((0.0, 0.05, 0.3))
        self._clients, self._checked, self._tasks = [], [], []
        self.connections, self.events = [], []
        self._markers = count()
        self._allowed_logins = 1

    async def run(self):
        asyncio.get_running_loop().set_exception_handler(self._on_background_error)
        self._failure = asyncio.get_running_loop().create_future()
        self._start("the outages", self._run_outages())
        try:
            await self._failure
        finally:
            self.history.on_change.clear()
            for task in self._tasks:
                task.cancel()
            for client in self._clients:
                await client.close()
            await asyncio.wait(self._tasks)

    def _start(self, name, work, is_endless=True):
        def ended(task):
            if task.cancelled():
                return
            if (error := task.exception()) and not isinstance(error, Violation):
                cause, error = error, Violation(f"{name} ended with {type(error).__name__}: {error}")
                error.__cause__ = cause
            if error or is_endless:
                self._end(error)

        self._tasks.append(asyncio.create_task(work))
        self._tasks[-1].add_done_callback(ended)

    def _on_background_error(self, loop, context):
        self._end(Violation(f"a background task failed: {context.get('exception', context['message'])!r}"))

    def _end(self, error):
        if not self._failure.done():
            self._log("end")
            self._failure.set_exception(error) if error else self._failure.set_result(None)

    def _log(self, text):
        self.events.append(f"{self._clock.time - self._began:8.3f}  {text}")

    # -- programs ---------------------------------------------------------------------------------------------------

    def _new_client(self):
        endpoints = self.random.sample(self.cluster.endpoints, len(self.cluster.endpoints))
        login = {"user": USER, "password": PASSWORD} if self._has_passwords else {}
        transport = partial(SimulatedTransport, endpoints, self._clock, self.random)
        with patch("pyetcd.client.aio.client.AsyncTransport", transport):
            client = AsyncClient([each.address for each in endpoints], timeout=programs.TIMEOUT, **login)
        self._clients.append(client)
        self.connections += client._transport.connections.values()
        for each in self.connections:
            each.max_request_delay = each.max_response_delay = self.jitter
        return client

    async def _start_programs(self):
        random, ttl = self.random, self.ttl
        jobs, election = (
            lock_programs.Holders(name, self.history, partial(self._start, is_endless=False)) for name in LOCKS
        )
        self._locks = [jobs, election]
        self._checked += self._locks
        for number in range(CLIENTS):
            client = self._new_client()
            if number % 2:
                self._start("a campaign loop", lock_programs.campaign(client, election, ttl, random))
            else:
                run_jobs = random.choice((lock_programs.run_jobs, lock_programs.run_jobs_until_lost))
                self._start("a lock block", run_jobs(client, jobs, ttl, random))
            if number < INSTANCES:
                own = [programs.Instance(client, number, INSTANCES, ttl), programs.Writer(client, number, random)]
            elif number == INSTANCES:
                self._leased_key = lock_programs.LeasedKey(client, self.cluster, ttl)
                own = [programs.Configuration(client), self._leased_key]
            else:
                own = [programs.Configuration(client), lock_programs.Observer(client, election, self.history)]
            if number == CLIENTS - 1:
                self._start("an impatient waiter", lock_programs.try_lock(client, jobs, ttl, random))
            for each in (*own, programs.Watcher(client, self._compacted_revision, random)):
                self._checked.append(each)
                self._start(f"the {type(each).__name__} program", each.run())
            await asyncio.sleep(random.uniform(0.1, 1.0))

    def evict(self, item):
        """Tell the checks that an administrator is going to remove ``item`` or its lease."""
        self._leased_key.revoked.add(item.lease)
        for each in self._locks:
            each.evicted.add(item.create_revision)

    def _compacted_revision(self):
        return max(node.store.compact_revision for node in self.cluster.nodes.values())

    async def _write_and_compact(self):
        """Change keys also while the clients are cut off."""
        for number in count():
            await asyncio.sleep(self.random.uniform(0.5, 3.0))
            key = (programs.PREFIX + self.random.choice(("shared", "x", "y"))).encode()
            if self.random.random() < 0.3:
                self.cluster.send(b"KV/DeleteRange", rpc.DeleteRangeRequest(key=key), rpc.DeleteRangeResponse)
            else:
                self.cluster.send(b"KV/Put", rpc.PutRequest(key=key, value=b"%d" % number), rpc.PutResponse)
            if self.random.random() < self._compaction_chance:
                self.cluster.compact(self.history.revision)

    # -- outages and checks -----------------------------------------------------------------------------------------

    async def _run_outages(self):
        cluster, random = self.cluster, self.random
        await self._until_healthy()
        await cluster.add_user()
        if self._has_passwords:
            await cluster.enable_auth()
        await self._start_programs()
        self._start("the writer", self._write_and_compact())
        auth = f"{'JWTs' if self.has_jwts else 'simple tokens'}, logins of {self._login_seconds} s"
        self._log(f"TTL {self.ttl} s, {auth if self._has_passwords else 'no auth'}")
        for each in cluster.endpoints:
            each.login_seconds = self._login_seconds
        # A client cannot tell a slow login from a lost one, so it also tries the other members.
        self._logins_per_event = len(cluster.endpoints) if self._login_seconds > 0.05 else 1
        for number in range(1, OUTAGES + 1):
            outage = random.choice(SINGLE_NODE_OUTAGES if len(cluster.endpoints) == 1 else CLUSTER_OUTAGES)
            seconds = random.uniform(0.0, 3 * self.ttl)
            self._log(f"{outage.__name__} for {seconds:.3f} s")
            expiry = asyncio.get_running_loop().call_later(random.uniform(0.0, seconds / 2), self._expire_tokens)
            if not self._has_passwords or random.random() < 0.4:
                expiry.cancel()
            logins = await outage(self, seconds)
            self._allowed_logins += logins * self._logins_per_event
            expiry.cancel()
            await self._until_healthy()
            if number < OUTAGES and random.random() < 0.25:  # The next outage interrupts the recovery.
                await asyncio.sleep(random.uniform(0.0, 3.0))
                await self._until_healthy()
            else:
                await self._check_recovery()
        await self._check_cleanup()

    def _expire_tokens(self):
        self._log("the auth tokens expire")
        self._allowed_logins += self._logins_per_event
        self.cluster.expire_tokens()

    async def _check_cleanup(self):
        """Cancel the programs, which must release their locks, leases and watches while their clients stay open."""
        for task in self._tasks:
            if task is not asyncio.current_task():
                task.cancel()
        await asyncio.sleep(HANDOVER_SECONDS)
        state = self.history.state(self.history.revision, "")
        if left := [key for key, item in state.items() if item.lease and not key.startswith(programs.PREFIX)]:
            raise Violation(f"the programs have ended, but left the keys {left}")
        # A login continues after its requests have ended.
        if paths := {stream.path for each in self.connections for stream in each.streams} - {AUTHENTICATE.path}:
            raise Violation(f"the programs have ended, but left the calls {paths}")
        self._verify()

    async def run_without(self, endpoint, seconds, detection_seconds):
        """Let at least ``seconds`` pass. Sometimes, require that the programs work with the remaining members."""
        await asyncio.sleep(seconds)
        if self.random.random() < 0.5:
            await self._until_healthy(endpoint)
            await self._check_recovery(max(0.0, detection_seconds - seconds))

    async def _until_healthy(self, absent=None):
        deadline = self._clock.time + 60
        while not self.cluster.is_healthy(absent):
            self._check_members()
            assert self._clock.time < deadline, "the cluster did not become healthy"
            await asyncio.sleep(0.1)
        self._log("healthy")

    def _check_members(self):
        for node in self.cluster.nodes.values():
            for error in node.loop.errors:
                raise Violation(f"member {node.name} failed with {error!r}") from error

    async def _check_recovery(self, extra_seconds=0.0):
        seconds = RECOVERY_SECONDS + CLIENTS * self._login_seconds + extra_seconds
        abandoned = max(each.abandoned_login_seconds for each in self.cluster.endpoints)
        await asyncio.sleep(seconds - HANDOVER_SECONDS)
        self._check_members()
        logins = [sum(each.logins for each in client._transport.connections.values()) for client in self._clients]
        if max(logins) > self._allowed_logins:
            raise Violation(f"a client logged in {max(logins)} times instead of at most {self._allowed_logins}")
        marker = b"%d" % next(self._markers)
        request = rpc.PutRequest(key=(programs.PREFIX + programs.MARKER).encode(), value=marker)
        await self.cluster.ask(b"KV/Put", request, rpc.PutResponse)
        seconds, deadline = seconds + abandoned, self._clock.time + HANDOVER_SECONDS + abandoned
        while problems := {each.problem(marker) for each in self._checked} - {""}:
            if self._clock.time > deadline:
                raise Violation(f"{seconds:.1f} s after the cluster became healthy, {', and '.join(sorted(problems))}")
            await asyncio.sleep(0.05)
        self._log(f"recovered, logins: {logins}")

    def _verify(self):
        for each in self._checked:
            each.verify(self.history)
        if (repeats := max(each.most_repeats for each in self.connections)) > MAX_REPEATS:
            raise Violation(f"a client retried a request {repeats} times without a pause")
        for client in self._clients:
            sent = Counter(int(at) for each in client._transport.connections.values() for at, _ in each.requests)
            if (peak := max(sent.values())) > MAX_REQUESTS_PER_SECOND:
                raise Violation(f"a client sent {peak} requests in one second")
