"""Make replication abandon writes that reach the destination later."""

from __future__ import annotations

import threading
from contextlib import suppress

import grpc

from pyetcd.pb import rpc_pb2 as rpc
from tests.migrate.guarantees.application import PREFIX, key_range
from tests.migrate.guarantees.environment import Environment
from tests.migrate.guarantees.relay import Relay
from tests.migrate.guarantees.session import eventually

APPLIED = "late request that the destination applied"
ARRIVAL_SECONDS = 2.0  # A request whose guards fail leaves no trace to wait for.


class LateRequests:
    def __init__(self, environment: Environment) -> None:
        self.env, self.app = environment, environment.app
        self._side = self._prefix = ""
        self._holding: list[Relay] = []

    @property
    def are_held(self) -> bool:
        return bool(self._holding)

    def abandon(self) -> None:
        """Hold the creation of keys in a relay, until replication has created and deleted them through another one."""
        env, self._prefix = self.env, f"{PREFIX}late/{len(self.app.history)}/"
        env.await_health()
        env.note_outage()
        self._side, keys = env.standby, [f"{self._prefix}{n}" for n in range(env.random.choice((1, 5, 50)))]
        relays = env.clusters[self._side].proxies
        for relay in relays:
            relay.hold_at(self._prefix.encode())
        self.app.put(keys)
        self._holding = eventually("a write to hold", lambda: [each for each in relays if each.is_holding], 0.01)
        for relay in relays:
            relay.hold_at(b"")
        self.app.delete_group(keys)
        env.await_health()

    def deliver(self) -> None:
        """Deliver the writes, and then make their member reachable again."""
        env, root = self.env, self.env.cluster(self._side).root
        env.may_have_diverged = True
        start = eventually("the destination's revision", root.revision) + 1
        request = rpc.WatchRequest(create_request={**key_range(self._prefix), "start_revision": start})
        with root.stream("Watch/Watch", request, rpc.WatchResponse) as responses:
            for relay in self._holding:
                relay.deliver()
            timer = threading.Timer(ARRIVAL_SECONDS, responses.cancel)
            timer.start()
            with suppress(grpc.RpcError):
                if any(response.events for response in responses):
                    env.reached.add(APPLIED)
            timer.cancel()
        while self._holding:
            self._holding.pop().reopen()
