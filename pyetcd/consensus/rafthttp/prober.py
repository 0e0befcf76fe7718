"""Probes a peer every few seconds for reachability, round-trip time and clock drift."""

from __future__ import annotations

import json
import time
from datetime import datetime

from twisted.internet.task import deferLater

from pyetcd.consensus.rafthttp.http_client import PeerConnection
from pyetcd.consensus.rafthttp.peer_status import PeerStatus
from pyetcd.consensus.rafthttp.shared_transport_state import TransportContext
from pyetcd.consensus.rafthttp.urls import Urls

INTERVAL = 4.0
_DRIFT = 1.0
"""The clock drift in seconds above which a warning is logged."""


class Prober:
    """Measures the round-trip time to a peer, and the difference between the peer's clock and the local clock."""

    def __init__(self, context: TransportContext, status: PeerStatus, urls: Urls) -> None:
        self._context = context
        self._status = status
        self._urls = urls
        self._connection = PeerConnection(context.dialer)

    async def run(self) -> None:
        """Probe the peer periodically until this coroutine is canceled."""
        try:
            while True:
                await deferLater(self._context.dialer.reactor, INTERVAL)
                await self._probe()
        finally:
            self._connection.close()

    async def _probe(self) -> None:
        peer, log, start_time = f"{self._status.id:x}", self._context.log, time.monotonic()
        try:
            response = await self._connection.request("GET", self._urls.current, "/raft/probing", {})
            drift = time.time() - datetime.fromisoformat(json.loads(response.body)["Now"]).timestamp()
        except (OSError, ValueError, LookupError, TypeError) as error:
            log.warn("prober detected unhealthy status", remote_peer_id=peer, error=str(error))
            return
        took = time.monotonic() - start_time
        self._status.round_trips.add(took)
        if abs(drift) - took > _DRIFT:
            log.warn("prober found high clock drift", remote_peer_id=peer, clock_drift=f"{drift:.3f}s")
