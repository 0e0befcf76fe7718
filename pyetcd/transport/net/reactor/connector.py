"""Outgoing connections of the reactor."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any

from twisted.internet.base import BaseConnector
from twisted.internet.error import getConnectError
from twisted.internet.interfaces import IAddress
from twisted.python.failure import Failure

from pyetcd.transport.net.reactor.transport import LoopTransport

Open = Callable[[Callable[[], LoopTransport]], Coroutine[Any, Any, object]]
"""A function that opens a connection on the loop. Its argument creates the connection's LoopTransport."""


class LoopConnector(BaseConnector):
    """A Twisted connector that opens its connection with a LoopTransport.

    The connector inherits its state handling and its timeout from Twisted's BaseConnector.
    """

    def __init__(self, factory: Any, timeout: float, reactor: Any, open: Open, destination: IAddress) -> None:
        super().__init__(factory, timeout, reactor)
        self._reactor = reactor
        self._open = open
        self._destination = destination

    def _makeTransport(self) -> Any:
        return Attempt(self, self._reactor.loop.create_task(self._open(self._new_transport)))

    def _new_transport(self) -> LoopTransport:
        return LoopTransport(self._reactor.soon, self._build, self.connectionLost, self._reactor.connections)

    def _build(self, transport: LoopTransport) -> Any:
        self.transport: Any = transport
        return self.buildProtocol(transport.getPeer())

    def getDestination(self) -> IAddress:
        return self._destination


class Attempt:
    """An outgoing connection attempt that is in progress.

    Twisted's connector holds this object in place of a transport, and uses the object to cancel the attempt.
    """

    def __init__(self, connector: LoopConnector, opening: asyncio.Task[object]) -> None:
        self._connector = connector
        self._opening = opening
        opening.add_done_callback(self._opened)

    def _opened(self, opening: asyncio.Task[object]) -> None:
        error = None if opening.cancelled() else opening.exception()
        if error is not None:
            connect_error = getConnectError(error) if isinstance(error, OSError) else error
            connect_error.__cause__ = error if connect_error is not error else None
            self._connector.connectionFailed(Failure(connect_error))

    def failIfNotConnected(self, error: BaseException) -> None:
        if not self._opening.done():
            self._opening.cancel()
            self._connector.connectionFailed(Failure(error))
