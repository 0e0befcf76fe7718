"""A Twisted reactor on an asyncio-compatible event loop.

Connections use the loop's own transports, which need a quarter of the CPU time of Twisted's. A process may run any
number of these reactors, each on its own thread. A reactor becomes Twisted's global reactor only if it is created with
``install``.
"""

from __future__ import annotations

import asyncio
import socket
import sys
import time
from collections.abc import Callable
from functools import partial
from threading import Thread
from typing import Any, Literal, cast

from twisted.internet.asyncioreactor import AsyncioSelectorReactor
from twisted.internet.error import CannotListenError
from twisted.internet.interfaces import IAddress
from twisted.logger import Logger
from twisted.python.failure import Failure
from twisted.python.threadpool import ThreadPool

from pyetcd.transport.net.reactor.connector import LoopConnector, Open
from pyetcd.transport.net.reactor.listening_port import LoopPort
from pyetcd.transport.net.reactor.resolver import NameResolver
from pyetcd.transport.net.reactor.timer import LoopTimer
from pyetcd.transport.net.reactor.transport import LoopTransport, to_twisted_address


class LoopReactor(AsyncioSelectorReactor):
    """A reactor that uses the loop's timers and connections, and inherits everything else from Twisted."""

    _registerAsIOThread = False  # only the global reactor registers its thread

    def __init__(self, loop: asyncio.AbstractEventLoop | None = None) -> None:
        self.loop = loop or new_loop()
        self._timers: set[LoopTimer] = set()
        self._names = NameResolver(self.loop)
        super().__init__(self.loop)
        self.seconds = self.loop.time
        self.soon = self.loop.call_soon
        """Like callLater(0, …), but it uses half the CPU time and cannot be canceled."""

    # -- IReactorTime, IReactorFromThreads -------------------------------------------------------------------------

    def callLater(self, delay: float, callable: Callable[..., object], *args: object, **kw: object) -> Any:
        return LoopTimer(
            self.loop, self.seconds, self._timers, delay, partial(callable, *args, **kw) if args or kw else callable
        )

    def getDelayedCalls(self) -> list[Any]:
        return list(self._timers)

    def callFromThread(  # type: ignore[override]  # Twisted's signatures are inconsistent
        self, callable: Callable[..., object], *args: object, **kwargs: object
    ) -> None:
        self.loop.call_soon_threadsafe(partial(callable, *args, **kwargs))

    # -- IReactorCore, IReactorThreads -----------------------------------------------------------------------------

    def stop(self) -> None:
        super().stop()  # type: ignore[no-untyped-call]
        self.soon(self.runUntilCurrent)  # Twisted relies on its own timers to fire the shutdown event

    def on_uncaught(self, report: Callable[[str, BaseException | None], object]) -> None:
        """Call ``report`` with a short message and the exception whenever a callback raises."""

        def handle(_loop: object, context: dict[str, Any]) -> None:
            report(str(context.get("message") or "unhandled exception in the event loop"), context.get("exception"))

        self.loop.set_exception_handler(handle)

    def close(self) -> None:
        """Close the loop and its wakeup descriptors after ``run`` has returned."""
        for reader in tuple(self._internalReaders):
            self._internalReaders.discard(reader)
            self.removeReader(reader)  # type: ignore[no-untyped-call]
            reader.connectionLost(None)
        self.loop.close()

    def getThreadPool(self) -> ThreadPool:
        """Return a pool of daemon threads, so that a busy thread does not keep the process from exiting."""
        pool = super().getThreadPool()
        pool.threadFactory = partial(Thread, daemon=True)  # type: ignore[assignment]
        return pool

    # -- IReactorSocket, IReactorTCP, IReactorUNIX -----------------------------------------------------------------

    def adoptStreamPort(self, fileDescriptor: int, addressFamily: int, factory: Any) -> Any:
        """Listen on a duplicate of the descriptor, as Twisted does. The caller must close the original descriptor."""
        return self._listen(socket.fromfd(fileDescriptor, addressFamily, socket.SOCK_STREAM), factory)

    def listenTCP(self, port: int, factory: Any, backlog: int = 50, interface: str = "") -> Any:
        family = socket.AF_INET6 if ":" in interface else socket.AF_INET
        try:
            listening = socket.create_server((interface, port), family=family, backlog=backlog)
        except OSError as error:
            raise CannotListenError(interface, port, error) from error
        return self._listen(listening, factory, backlog)

    def _listen(self, listening: socket.socket, factory: Any, backlog: int = socket.SOMAXCONN) -> LoopPort:
        listening.setblocking(False)
        port = LoopPort(self.loop, listening, factory, backlog)
        port.startListening()
        return port

    def connectTCP(self, host: str, port: int, factory: Any, timeout: float = 30, bindAddress: Any = None) -> Any:
        async def open(new_transport: Callable[[], LoopTransport]) -> object:
            failure: OSError = ConnectionError(f"no IP address found for {host}")
            for address in await self._names.addresses(host):
                try:
                    return await self.loop.create_connection(new_transport, address, port, local_addr=bindAddress)
                except OSError as error:
                    failure = error
            raise failure

        return self._connect(open, to_twisted_address((host, port)), factory, timeout)

    def connectUNIX(self, address: str, factory: Any, timeout: float = 30, checkPID: bool = False) -> Any:
        open: Open = partial(self.loop.create_unix_connection, path=address)
        return self._connect(open, to_twisted_address(address), factory, timeout)

    def _connect(self, open: Open, address: IAddress, factory: Any, timeout: float) -> LoopConnector:
        connector = LoopConnector(factory, timeout, self, open, address)
        connector.connect()
        return connector


def install(loop: asyncio.AbstractEventLoop | None = None) -> None:
    """Install a LoopReactor as the global reactor of the process.

    As Twisted's interfaces require, that reactor's ``seconds`` is the Unix time, and uncaught exceptions go to
    Twisted's log. Its timers still use the monotonic clock.
    """
    from twisted.internet.main import installReactor

    reactor = LoopReactor(loop)
    reactor._registerAsIOThread = True
    reactor.seconds = time.time
    reactor.on_uncaught(_log_to_twisted)
    installReactor(reactor)


def _log_to_twisted(message: str, error: BaseException | None) -> None:
    log = Logger(namespace=__name__)
    if error is None:
        log.error("{text}", text=message)
    else:
        log.failure("{text}", Failure(error), text=message)


def new_loop(prefer: Literal["uvloop", "asyncio"] = "uvloop") -> asyncio.AbstractEventLoop:
    """Create a uvloop event loop if uvloop is installed, and otherwise asyncio's own loop."""
    if prefer == "uvloop" and sys.platform != "win32":
        try:
            import uvloop
        except ImportError:
            pass
        else:
            return cast(asyncio.AbstractEventLoop, uvloop.new_event_loop())
    return asyncio.SelectorEventLoop()
