"""Imports a library on a thread while the server is running, so that the import does not delay heartbeats."""

from __future__ import annotations

from collections.abc import Callable

from twisted.internet.defer import Deferred
from twisted.internet.threads import deferToThreadPool

from pyetcd.transport.net.reactor_loop import Reactor


class LoadedOnThread:
    """Imports a library on a background thread at first use. ``load`` performs the import, and is called only once."""

    def __init__(self, load: Callable[[], object], reactor: Reactor) -> None:
        self._load = load
        self._reactor = reactor
        self._loading: Deferred[object] | None = None

    def then(self, action: Callable[[], object]) -> None:
        """Call ``action`` when the library has been imported, or immediately if it already has been."""
        if self._loading is None:
            self._loading = deferToThreadPool(self._reactor, self._reactor.getThreadPool(), self._load)
        self._loading.addCallback(lambda _: action())
