"""The request sequences (scripts) that the clients of the lease workload run.

A script is a generator that handles one lease.  It yields the seconds to wait before its next step, and the workload
can suspend or stop it between two steps.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Sequence
from random import Random

from ..sandbox.node import Node
from .client import LeaseClient

SHORT_TTL, LONG_TTL = 2, 4
RENEW_SECONDS, POLL_SECONDS = 0.3, 0.1
Steps = Iterator[float]


class Scripts:
    """The request sequences that one lease client can run. Most requests go to a random member."""

    def __init__(self, client: LeaseClient, nodes: Sequence[Node], random: Random) -> None:
        self._client, self._nodes, self._random = client, nodes, random

    def _random_node(self) -> Node:
        return self._random.choice(self._nodes)

    def revoke_immediately(self) -> Steps:
        """Test whether a lease grant and a lease revocation take effect immediately.

        Right after the grant, the client renews the lease or reads its TTL. The client then attaches a key and revokes
        the lease. Right after the revocation, the client tries to renew the lease.
        """
        client, node = self._client, self._random_node()
        if lease := client.grant(node, SHORT_TTL):
            self._random.choice([client.renew, client.time_to_live])(
                self._random.choice([node, self._random_node()]), lease
            )
            yield 0.0
            client.attach(node, lease)
            yield 0.0
            client.revoke(node, lease)
            client.renew(self._random_node(), lease)

    def let_expire(self) -> Steps:
        """Renew a lease for a while, wait until the lease expires, and then try to renew it again."""
        client, node = self._client, self._random_node()
        if (lease := client.grant(node, SHORT_TTL)) and client.attach(node, lease):
            yield from self._keep_alive(lease, self._random.uniform(0.0, 2.0), attached=True)
            end = time.monotonic() + 4 * SHORT_TTL
            while time.monotonic() < end:
                yield POLL_SECONDS
                if client.read(self._random_node(), lease) is False:
                    client.renew(self._random_node(), lease)
                    return

    def keep_alive(self) -> Steps:
        """Keep renewing a lease for 5 to 20 seconds, which usually spans an injected fault from start to end."""
        client, node = self._client, self._random_node()
        if (lease := client.grant(node, LONG_TTL)) and client.attach(node, lease):
            yield from self._keep_alive(lease, self._random.uniform(5.0, 20.0), attached=True)
            client.revoke(self._random_node(), lease)

    def lock_by_service(self) -> Steps:
        return self._lock(self._client.lock_by_service, "service")

    def lock_by_transaction(self) -> Steps:
        return self._lock(self._client.lock_by_transaction, "transaction")

    def _lock(self, acquire: Callable[[Node, int, str], bool], name: str) -> Steps:
        """Try to acquire a lock, hold it, and release it. Occasionally skip the release, like a crashed client."""
        if not (lease := self._client.grant(self._random_node(), LONG_TTL)):
            return
        yield 0.0
        if acquire(self._random_node(), lease, name):
            yield from self._keep_alive(lease, self._random.choice([0.1, 0.1, 0.5, 1.0, 10.0]), attached=False)
            if self._random.random() < 0.1:
                return
        yield 0.0
        self._client.revoke(self._random_node(), lease)

    def _keep_alive(self, lease: int, seconds: float, *, attached: bool) -> Steps:
        """Keep renewing a lease for ``seconds``, or until the lease no longer exists.

        As in client libraries, the renewals go to the same member until a request fails. If ``attached`` is true, the
        lease has a key, which is read before each renewal.
        """
        node, end = self._random_node(), time.monotonic() + seconds
        while time.monotonic() < end:
            yield min(seconds, RENEW_SECONDS)
            if attached and self._client.read(node, lease) is False:
                return
            exists = self._client.renew(node, lease)
            if exists is False:
                self._client.attach(node, lease)  # a quorum confirms or refutes the response
                return
            if exists is None:
                node = self._random.choice([other for other in self._nodes if other is not node] or [node])


CLIENTS: tuple[Callable[[Scripts], Steps], ...] = (
    Scripts.revoke_immediately,
    Scripts.let_expire,
    Scripts.keep_alive,
    Scripts.lock_by_service,
    Scripts.lock_by_service,
    Scripts.lock_by_transaction,
    Scripts.lock_by_transaction,
)
"""The script that each client repeats."""
