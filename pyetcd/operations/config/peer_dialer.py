"""Builds the dialer that opens every connection to another member."""

from __future__ import annotations

from pyetcd.consensus.rafthttp.dialer import Dialer
from pyetcd.operations.config.config import Config
from pyetcd.transport.net.twisted_event_loop import Reactor
from pyetcd.transport.tls.client_contexts import ClientContexts


def peer_contexts(config: Config) -> ClientContexts:
    return ClientContexts(config.peer_tls, match_common_name=False)


def peer_dialer(config: Config, reactor: Reactor, timeout: float, contexts: ClientContexts | None = None) -> Dialer:
    """Return a dialer with this member's peer TLS settings and source address. ``timeout`` is in seconds."""
    return Dialer(reactor, timeout, contexts or peer_contexts(config), config.local_address)
