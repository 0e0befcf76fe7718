"""Expire overdue leases immediately, without waiting for the next expiry check."""

from __future__ import annotations

import asyncio
from collections.abc import Collection

from pyetcd.base.lease_expiry_hooks import expired_leases
from pyetcd.errors import LeaseNotFound
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.server.member_builder import MemberParts
from pyetcd.state.lease.lease import LeaseState
from pyetcd.testing.embedded_member import EmbeddedMember
from pyetcd.testing.in_process_requests import propose


async def advance(embedded: EmbeddedMember, seconds: float) -> list[int]:
    """Advance the clock, revoke the leases that are now overdue, and return their IDs."""
    lessor, loop = embedded.parts.member.lessor, embedded.loop
    loop.advance(seconds)
    now = lessor.renewals_read_until = loop.now()
    expired = [id for id in lessor.leases(now) if lessor.state(id, now) is LeaseState.EXPIRED]
    await asyncio.gather(*(_revoke(embedded.parts, id) for id in expired))
    return expired


async def notify_expired(embedded: EmbeddedMember, leases: Collection[int]) -> None:
    """Tell clients now that ``leases`` have expired, so that they do not have to wait for a renewal to fail."""
    embedded.renewals.notify_expired(leases)
    # pyetcd clients in this process poll this set while they keep a lease alive.
    expired_leases.ids.update(leases)


async def _revoke(parts: MemberParts, lease: int) -> None:
    try:
        await propose(parts, "lease_revoke", rpc.LeaseRevokeRequest(ID=lease))
    except LeaseNotFound:
        """The member's own expiry check revoked the lease first."""
