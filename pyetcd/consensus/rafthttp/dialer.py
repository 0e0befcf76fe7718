"""Opens plain and TLS connections to peers."""

from __future__ import annotations

import os
import ssl
from contextlib import suppress
from typing import Any, TypeVar
from typing import Protocol as Structural

from twisted.internet.defer import CancelledError
from twisted.internet.endpoints import TCP4ClientEndpoint, UNIXClientEndpoint
from twisted.internet.error import ConnectError, ConnectingCancelledError
from twisted.internet.error import TimeoutError as Late
from twisted.internet.interfaces import IAddress
from twisted.internet.protocol import Factory, Protocol

from pyetcd.consensus.rafthttp.task_group import with_timeout
from pyetcd.transport.net.address import Address, parse_url, set_tcp_options
from pyetcd.transport.net.tls_client import ClientHandshake
from pyetcd.transport.net.twisted_event_loop import Reactor

P = TypeVar("P", bound=Protocol)
_USER_TIMEOUT = 5.0
"""Seconds for which sent bytes may remain unacknowledged."""


class TLSContextProvider(Structural):
    """The interface through which a Dialer gets a TLS context and verifies a server. ClientContexts implements it."""

    def current(self) -> ssl.SSLContext: ...

    def verify_server(self, tls: ssl.SSLObject) -> None: ...


class Dialer:
    """Opens connections to peers.

    ``timeout`` limits each connection attempt, in seconds. To match etcd, pass the election timeout plus one second.
    ``local_address`` is the source IP address of TCP connections. By default, the operating system chooses it.
    """

    def __init__(
        self, reactor: Reactor, timeout: float, contexts: TLSContextProvider | None = None, local_address: str = ""
    ) -> None:
        self._bind_address = (local_address, 0) if local_address else None
        self.reactor = reactor
        self._timeout = timeout
        self._contexts = contexts

    async def connect(self, url: str, protocol: P) -> P:
        """Open a connection to ``url`` for ``protocol``, and return the protocol.

        Raises OSError if the host cannot be resolved or reached, if TLS cannot be established, or if the attempt times
        out.
        """
        try:
            address = parse_url(url)
        except ValueError:
            raise ConnectionError(f"cannot connect to {url}: expected a peer URL such as http://HOST:PORT") from None
        secure = address.scheme in ("https", "unixs")
        opening = self._open_secure(url, address, protocol) if secure else self._open(address, protocol)
        await with_timeout(self.reactor, self._timeout, opening)
        return protocol

    async def _open_secure(self, url: str, address: Address, protocol: Protocol) -> None:
        """Connect with TLS, and verify the server before ``protocol`` receives the connection."""
        if self._contexts is None:
            raise ConnectionError(f"cannot connect to a peer over {address.scheme}: peer TLS is not configured")
        # As in Go, the name has no trailing dot or IPv6 zone. A Unix socket has no host name to verify.
        server_name = address.host.partition("%")[0].rstrip(".")
        context = self._contexts.current()
        try:
            handshake = ClientHandshake(context, server_name)
        except ValueError:
            raise ConnectionError(f"cannot connect to {url}: {server_name!r} is not a valid host name") from None
        await self._open(address, handshake)
        transport = await handshake.done
        try:
            self._contexts.verify_server(handshake.tls)
        except BaseException:
            transport.abortConnection()
            raise
        transport.attach_protocol(protocol)

    async def _open(self, address: Address, protocol: Protocol) -> None:
        """Connect ``protocol`` to ``address``, trying each IP address of the host in turn."""
        # A reactor without a resolve_host method, such as LoopReactor, takes the host name and tries each IP address
        # itself.
        resolve = None if address.path else getattr(self.reactor, "resolve_host", None)
        *first, last = [address.host] if resolve is None else await resolve(address.host)
        for host in first:
            with suppress(OSError):
                return await self._open_at(address, host, protocol)
        return await self._open_at(address, last, protocol)

    async def _open_at(self, address: Address, host: str, protocol: Protocol) -> None:
        try:
            await self._endpoint(address, host).connect(_SingleUseFactory(protocol))
        except ConnectingCancelledError:
            raise CancelledError from None
        except Late:
            raise TimeoutError from None
        except ConnectError as error:
            raise _to_os_error(error) from None
        transport: Any = protocol.transport
        transport.protocol = protocol  # bypass the endpoint's protocol wrapper
        set_tcp_options(transport.getHandle(), _USER_TIMEOUT)

    def _endpoint(self, address: Address, host: str) -> Any:
        if address.path:
            return UNIXClientEndpoint(self.reactor, address.path, self._timeout)
        return TCP4ClientEndpoint(self.reactor, host, address.port, self._timeout, self._bind_address)


class _SingleUseFactory(Factory):
    """A Twisted factory that returns an existing protocol object for a single connection.

    Unlike Twisted's default factory, this factory does not set the protocol's ``factory`` attribute.
    """

    noisy = False

    def __init__(self, protocol: Protocol) -> None:
        self._protocol = protocol

    def buildProtocol(self, addr: IAddress | None) -> Protocol:
        return self._protocol


def _to_os_error(error: ConnectError) -> OSError:
    """Convert Twisted's ConnectError to an OSError.

    If an OSError caused ``error``, return that OSError. Otherwise, return a new OSError with the same errno, if any.
    """
    if isinstance(error.__cause__, OSError):
        return error.__cause__
    number = getattr(error, "osError", None)
    return OSError(number, os.strerror(number)) if number else ConnectionError(str(error))
