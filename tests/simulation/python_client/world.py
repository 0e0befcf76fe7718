"""Runs the guides' programs on several asyncio clients, through the outages that a seed selects."""

import asyncio
import logging
import tempfile
import zlib
from contextlib import ExitStack
from functools import partial
from math import inf
from pathlib import Path
from random import Random
from unittest.mock import patch

from pyetcd.base.lease_expiry_hooks import expired_leases
from pyetcd.client import AsyncClient
from pyetcd.client.core.watch_multiplexer import Subscription
from pyetcd.pb import rpc_pb2 as rpc
from tests.simulation.clock import Clock, Violation
from tests.simulation.disk import close_files_in
from tests.simulation.python_client import programs
from tests.simulation.python_client.cluster import PASSWORD, USER, Cluster
from tests.simulation.python_client.event_loop import SimulatedEventLoop
from tests.simulation.python_client.outages import CLUSTER_OUTAGES, SINGLE_NODE_OUTAGES
from tests.simulation.python_client.transport import SimulatedTransport
from tests.simulation.seeds import MEMORY_DIRECTORY

CLIENTS, INSTANCES, OUTAGES = 6, 3, 4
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
        world = World(directory, clock, Random(seed), size)
        stack.callback(world.cluster.close)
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
        self._ttl = random.choice((10, 10, 10, 5, 20))
        self._has_passwords = random.random() < 0.6
        self._login_seconds = random.choice((0.05, 0.05, 0.5, 2.0)) if self._has_passwords else 0.0
        self._compaction_chance = random.choice((0.0, 0.05, 0.3))
        self._clients, self._checked, self._tasks = [], [], []
        self.connections, self.events = [], []
        self._written = 0
        self._allowed_logins = 1

    async def run(self):
        asyncio.get_running_loop().set_exception_handler(self._on_background_error)
        self._failure = asyncio.get_running_loop().create_future()
        self._start("the outages", self._run_outages())
        try:
            await self._failure
        finally:
            for task in self._tasks:
                task.cancel()
            for client in self._clients:
                await client.close()
            await asyncio.wait(self._tasks)

    def _start(self, name, work):
        def ended(task):
            if task.cancelled():
                return
            if (error := task.exception()) and not isinstance(error, Violation):
                cause, error = error, Violation(f"{name} ended with {type(error).__name__}: {error}")
                error.__cause__ = cause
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
            client = AsyncClient([each.address for each in endpoints], **login)
        self._clients.append(client)
        self.connections += client._transport.connections.values()
        return client

    async def _start_programs(self):
        jobs, election = programs.Holders("locks/job"), programs.Holders("scheduler")
        self._checked += [jobs, election]
        for number in range(CLIENTS):
            client = self._new_client()
            if number % 2:
                self._start("a campaign loop", programs.campaign(client, election, self._ttl))
            else:
                run_jobs = self.random.choice((programs.run_jobs, programs.run_jobs_until_lost))
                self._start("a lock block", run_jobs(client, jobs, self._ttl, self.random))
            if number < INSTANCES:
                program = programs.Instance(client, number, INSTANCES, self._ttl)
            else:
                program = self.random.choice((programs.Configuration(client), programs.Observer(client, election)))
            for each in (program, programs.Watcher(client, self._compacted_revision)):
                self._checked.append(each)
                self._start(f"the {type(each).__name__} program", each.run())
            await asyncio.sleep(self.random.uniform(0.1, 1.0))

    def _compacted_revision(self):
        return max(node.store.compact_revision for node in self.cluster.nodes.values())

    def _put(self, send):
        self._written += 1
        key = f"{programs.PREFIX}{self._written % 3}"
        return send(b"KV/Put", rpc.PutRequest(key=key.encode(), value=b"%d" % self._written), rpc.PutResponse)

    async def _write_and_compact(self):
        while True:
            await asyncio.sleep(self.random.uniform(0.5, 3.0))
            self._put(self.cluster.send)
            if self.random.random() < self._compaction_chance:
                self.cluster.compact()

    # -- outages and checks -----------------------------------------------------------------------------------------

    async def _run_outages(self):
        cluster, random = self.cluster, self.random
        await self._until_healthy()
        if self._has_passwords:
            await cluster.enable_auth()
        await self._start_programs()
        self._start("the writer", self._write_and_compact())
        self._log(f"TTL {self._ttl} s, " + (f"logins of {self._login_seconds} s" if self._has_passwords else "no auth"))
        for each in cluster.endpoints:
            each.login_seconds = self._login_seconds
        is_slow = self._login_seconds > 0.05
        for number in range(1, OUTAGES + 1):
            outage = random.choice(SINGLE_NODE_OUTAGES if len(cluster.endpoints) == 1 else CLUSTER_OUTAGES)
            seconds = random.uniform(0.0, 3 * self._ttl)
            self._log(f"{outage.__name__} for {seconds:.3f} s")
            # A client cannot tell a slow login from a lost one, so it also tries the other members.
            self._allowed_logins += await outage(self, seconds) * (len(cluster.endpoints) if is_slow else 1)
            await self._until_healthy()
            if number < OUTAGES and random.random() < 0.25:  # The next outage interrupts the recovery.
                await asyncio.sleep(random.uniform(0.0, 3.0))
                await self._until_healthy()
            else:
                await self._check_recovery()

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
        await asyncio.sleep(seconds - HANDOVER_SECONDS)
        self._check_members()
        logins = [sum(each.logins for each in client._transport.connections.values()) for client in self._clients]
        if max(logins) > self._allowed_logins:
            raise Violation(f"a client logged in {max(logins)} times instead of at most {self._allowed_logins}")
        written = self._written + 1
        await self._put(self.cluster.ask)
        deadline = self._clock.time + HANDOVER_SECONDS
        while problems := {each.problem(written) for each in self._checked} - {""}:
            if self._clock.time > deadline:
                raise Violation(f"{seconds:.1f} s after the cluster became healthy, {', and '.join(sorted(problems))}")
            await asyncio.sleep(0.05)
        self._log(f"recovered, logins: {logins}")
