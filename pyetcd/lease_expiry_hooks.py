"""Tells in-process clients which leases have expired because a test advanced the server's clock.

A client would normally notice the expiry only at its next renewal, which can be several seconds later. A client in the
same process as the server polls this module to notice the expiry sooner.
"""

from __future__ import annotations

from math import inf


class EndedLeases:
    """The IDs of the leases that have expired because a test advanced the server's clock.

    Clients in this process poll the set ``ids`` while they keep a lease alive. A client can thus notice the expiration
    before its next renewal is due.

    ``look_seconds`` is the polling interval. The default is infinite, which disables polling. pyetcd.testing sets a
    finite interval when it runs a server in this process.
    """

    def __init__(self) -> None:
        self.ids: set[int] = set()
        self.look_seconds = inf


ended = EndedLeases()
