"""Lets a client notice lease expiry quickly when a test advances the server's clock.

A client normally notices that a lease has expired only at the next renewal, which can be several seconds later. To
notice the expiry sooner, a client in the server's process polls ``expired_leases.ids``, the set of expired lease IDs.
"""

from __future__ import annotations

from math import inf


class ExpiredLeases:
    """Records the leases that expire when a test advances the server's clock.

    Attributes:
        ids: The IDs of the expired leases. Clients in this process poll this set while they keep a lease alive.
        poll_seconds: The polling interval for the clients. The default is infinite, which disables polling.
            pyetcd.testing sets a finite interval when it runs a server in this process.
    """

    def __init__(self) -> None:
        self.ids: set[int] = set()
        self.poll_seconds = inf


expired_leases = ExpiredLeases()
