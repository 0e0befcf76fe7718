"""Revoke the leases that a program has given up, when the cluster responds again.

A restart gives every lease its full TTL, so the next holder of a lock would otherwise wait for that long.
"""

from __future__ import annotations

from contextlib import suppress
from functools import partial
from math import inf

from pyetcd import errors
from pyetcd.pb import rpc_pb2 as rpc

from .backoff import backoff_delays
from .failures import ClientClosed
from .rpc_methods import REVOKE
from .session import Session

ATTEMPT_SECONDS = 5.0
MAX_CONCURRENT = 32  # The synchronous client needs a thread for each revocation in flight.


async def revoke_in_background(session: Session, lease: int, wait: float) -> None:
    """Queue a revocation for the client's one task that sends them. That task retries for as long as an outage lasts.

    Wait up to ``wait`` seconds for the revocation, unless earlier revocations are still waiting.
    """
    session.pending_revocations.append(lease)
    if session.pending_revocations[:1] == [lease]:  # Otherwise, the task for an earlier lease continues with this one.
        with suppress(TimeoutError, ClientClosed):
            # The key has the lease, because the previous task may have seen an empty queue without having ended yet.
            await session.transport.run_shared(("revoke", lease), partial(_revoke_pending, session), wait)


async def _revoke_pending(session: Session) -> None:
    """Retry only the first revocation during an outage. After each response, send the next ones concurrently."""
    pending, delays = session.pending_revocations, backoff_delays(session.transport.random)
    started: list[int] = []
    while first := pending[:1]:
        await (_share_attempt(session, first[0], inf) if first[0] in started else _attempt(session, first[0]))
        if first[0] in pending:
            await session.transport.pause(next(delays))
            continue
        started = pending[:MAX_CONCURRENT]
        for lease in started:
            await _share_attempt(session, lease, 0.0)


async def _share_attempt(session: Session, lease: int, wait: float) -> None:
    with suppress(TimeoutError):
        await session.transport.run_shared(("revocation attempt", lease), partial(_attempt, session, lease), wait)


async def _attempt(session: Session, lease: int) -> None:
    if lease not in session.pending_revocations:  # An earlier attempt has just ended.
        return
    request = rpc.LeaseRevokeRequest(ID=lease)
    try:
        await session.call(REVOKE, request, timeout=ATTEMPT_SECONDS, wait_for_ready=True, background=True)
    except errors.Unavailable:
        return
    except errors.EtcdError:
        """The lease is gone, or it expires because the client may not revoke it."""
    with suppress(ValueError):  # Two threads can briefly work on the queue.
        session.pending_revocations.remove(lease)
