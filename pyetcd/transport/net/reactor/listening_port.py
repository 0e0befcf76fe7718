"""The listening socket class of pyetcd's asyncio-based Twisted reactor."""

from __future__ import annotations

import asyncio
import socket
from typing import Any, Final

from twisted.internet.defer import Deferred, succeed
from twisted.internet.interfaces import IAddress, IListeningPort
from zope.interface import classImplements

from pyetcd.transport.net.reactor.addresses import to_twisted_address
from pyetcd.transport.net.reactor.transport import LoopTransport

_MAX_ASYNCIO_BACKLOG: Final = 100
"""The maximum backlog on asyncio's own loop.

That loop accepts its entire backlog in one step, and descriptors must remain free for the member's files.
"""


class LoopPort:
    """A listening socket that uses ``factory`` to create the protocol for each connection."""

    def __init__(self, reactor: Any, listening: socket.socket, factory: Any, backlog: int) -> None:
        loop: asyncio.AbstractEventLoop = reactor.loop
        self._loop = loop
        self._ports: set[LoopPort] = reactor.ports
        self._connections: set[LoopTransport] = reactor.connections
        self._type = "TCP"  # listenSSL assigns to this attribute, so the mypyc build must declare it
        self._listening = listening
        self._factory = factory
        self._backlog = min(backlog, _MAX_ASYNCIO_BACKLOG) if isinstance(loop, asyncio.SelectorEventLoop) else backlog
        self._host = to_twisted_address(listening.getsockname())
        self._starting: asyncio.Task[asyncio.Server] | None = None

    def startListening(self) -> None:
        self._factory.doStart()
        self._ports.add(self)
        is_path = self._listening.family == socket.AF_UNIX
        create: Any = self._loop.create_unix_server if is_path else self._loop.create_server
        self._starting = self._loop.create_task(
            create(self._new_transport, sock=self._listening, backlog=self._backlog)
        )

    def _new_transport(self) -> LoopTransport:
        return LoopTransport(self._loop.call_soon, self._build, bool, self._connections)

    def _build(self, transport: LoopTransport) -> Any:
        return self._factory.buildProtocol(transport.getPeer())

    def stopListening(self) -> Deferred[None]:
        starting, self._starting = self._starting, None
        if starting is not None:
            self._ports.discard(self)
            self._close(starting)
            self._factory.doStop()
        return succeed(None)

    def _close(self, starting: asyncio.Task[asyncio.Server]) -> None:
        if starting.done():
            starting.result().close()
        else:
            starting.cancel()
            self._listening.close()

    def getHost(self) -> IAddress:
        return self._host


classImplements(LoopPort, IListeningPort)
