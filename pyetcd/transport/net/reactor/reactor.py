"""A Twisted reactor on an asyncio-compatible event loop.

Connections use the event loop's own transports, which need a quarter of the CPU time that Twisted's transports need. A
process may run any number of these reactors, each on its own thread. A reactor becomes Twisted's global reactor only if
it is created by the function ``install``.
"""

from __future__ import annotations

import asyncio
import signal
import socket
import sys
import time
from collections.abc import Callable
from functools import partial
from threading import Thread
from typing import Any, Literal, NoReturn, cast

from twisted.internet.abstract import isIPAddress, isIPv6Address
from twisted.internet.asyncioreactor import AsyncioSelectorReactor
from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.error import CannotListenError
from twisted.internet.interfaces import IAddress
from twisted.internet.process import reapAllProcesses
from twisted.logger import Logger
from twisted.python.failure import Failure
from twisted.python.threadpool import ThreadPool

from pyetcd.transport.net.reactor.addresses import to_twisted_address
from pyetcd.transport.net.reactor.connector import LoopConnector, Open
from pyetcd.transport.net.reactor.listening_port import LoopPort
from pyetcd.transport.net.reactor.resolver import NameResolver
from pyetcd.transport.net.reactor.timer import LoopTimer
from pyetcd.transport.net.reactor.transport import LoopTransport


class LoopReactor(AsyncioSelectorReactor):
    """A Twisted reactor that uses the timers and connections of an asyncio event loop directly.

    Everything else is inherited from Twisted's AsyncioSelectorReactor.
    """

    _registerAsIOThread = False  # only the global reactor registers its thread

    def __init__(self, loop: asyncio.AbstractEventLoop | None = None) -> None:
        self.loop = loop or new_loop()
        self.ports: set[LoopPort] = set()
        self.connections: set[LoopTransport] = set()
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
            scope = socket.getaddrinfo(interface, 0, flags=socket.AI_NUMERICHOST)[0][4][2:] if "%" in interface else ()
            listening = socket.create_server((interface, port, *scope), family=family, backlog=backlog)
        except OSError as error:
            raise CannotListenError(interface, port, error) from error
        return self._listen(listening, factory, backlog)

    def _listen(self, listening: socket.socket, factory: Any, backlog: int = socket.SOMAXCONN) -> LoopPort:
        listening.setblocking(False)
        port = LoopPort(self, listening, factory, backlog)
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


class GlobalReactor(LoopReactor):
    """An asyncio-based reactor that any Twisted application can install as its global reactor.

    Plain TCP connections use asyncio's transports, as in LoopReactor. Unlike in LoopReactor, all other connections use
    Twisted's transports. An application may need features that asyncio's transports lack, such as passing file
    descriptors over a Unix socket.

    As Twisted's interfaces require, ``seconds()`` returns the Unix time, and uncaught exceptions go to Twisted's log.
    Timers still use the monotonic clock.
    """

    _registerAsIOThread = True

    def __init__(self, loop: asyncio.AbstractEventLoop | None = None) -> None:
        super().__init__(loop)
        self.seconds = time.time
        self.on_uncaught(_log_to_twisted)
        self._default_resolver = self.nameResolver

    def startRunning(self, installSignalHandlers: bool = True) -> None:
        super().startRunning(installSignalHandlers)
        if installSignalHandlers:
            self.callWhenRunning(self._watch_child_processes)

    def _watch_child_processes(self) -> None:
        """Install a SIGCHLD handler that reaps child processes.

        Twisted's own handling of SIGCHLD does not work with uvloop, because uvloop replaces the signal wakeup
        descriptor on which Twisted relies.
        """
        signal.signal(signal.SIGCHLD, lambda *_: self.callFromThread(reapAllProcesses))
        signal.siginterrupt(signal.SIGCHLD, False)
        self.soon(reapAllProcesses)

    def adoptStreamPort(self, fileDescriptor: int, addressFamily: int, factory: Any) -> Any:
        base: Any = LoopReactor if addressFamily in (socket.AF_INET, socket.AF_INET6) else AsyncioSelectorReactor
        return base.adoptStreamPort(self, fileDescriptor, addressFamily, factory)

    def listenTCP(self, port: Any, factory: Any, backlog: int = 50, interface: str = "") -> Any:
        base: Any = LoopReactor if isinstance(port, int) else AsyncioSelectorReactor
        return base.listenTCP(self, port, factory, backlog, interface)

    def connectTCP(self, host: str, port: Any, factory: Any, timeout: float = 30, bindAddress: Any = None) -> Any:
        """Open a TCP connection, with the event loop's transport if possible.

        Twisted's own implementation is used instead if ``port`` is a service name or is invalid, if ``bindAddress`` is
        set, or if the host name must be resolved by a resolver that the application has installed.
        """
        can_resolve = self.nameResolver is self._default_resolver or isIPAddress(host) or isIPv6Address(host)
        is_plain = can_resolve and bindAddress is None and isinstance(port, int) and 0 < port < 1 << 16
        base: Any = LoopReactor if is_plain else AsyncioSelectorReactor
        return base.connectTCP(self, host, port, factory, timeout, bindAddress)

    def connectUNIX(self, address: str, factory: Any, timeout: float = 30, checkPID: bool = False) -> Any:
        base: Any = AsyncioSelectorReactor
        return base.connectUNIX(self, address, factory, timeout, checkPID)

    def resolve_host(self, host: str) -> Deferred[list[str]]:
        """Return a Deferred that fires with the IPv4 and IPv6 addresses of ``host``.

        Use this method to reach IPv6 hosts when the application has installed its own resolver. In that case,
        ``connectTCP`` looks up only IPv4 addresses, so pass it an address from this method instead of a host name.
        """
        lookup = Deferred.fromFuture(self.loop.create_task(self._names.addresses(host)))
        return lookup.addErrback(_raise_twisted_cancellation)

    def disconnectAll(self) -> None:
        """Close all ports and connections at shutdown, and notify their factories and protocols."""
        super().disconnectAll()
        log = Logger(namespace=__name__)
        for port in tuple(self.ports):
            with log.failuresHandled("while closing a port"):
                port.stopListening()
        for connection in tuple(self.connections):
            with log.failuresHandled("while closing a connection"):
                connection.abortConnection()
                connection.connection_lost(ConnectionError("the reactor has stopped"))


def install(loop: asyncio.AbstractEventLoop | None = None) -> None:
    """Install a GlobalReactor as the global reactor of the process."""
    from twisted.internet.main import installReactor

    installReactor(GlobalReactor(loop))


def _raise_twisted_cancellation(failure: Failure) -> NoReturn:
    """Raise Twisted's CancelledError in place of asyncio's CancelledError.

    ``Deferred.addTimeout`` recognizes only Twisted's exception.
    """
    failure.trap(asyncio.CancelledError)
    raise CancelledError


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
