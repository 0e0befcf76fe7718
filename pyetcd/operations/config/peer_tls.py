"""TLS settings for connections to peers, from the ``--peer-*`` flags."""

from __future__ import annotations

from pyetcd.operations.config.config import Config
from pyetcd.transport.tls.client_contexts import ClientContexts


def peer_contexts(config: Config) -> ClientContexts:
    """Return the TLS contexts for this member's outgoing peer connections."""
    return ClientContexts(config.peer_tls, verify=not config.peer_auto_tls)
