"""Resolves each host name on its own thread, so that a slow lookup does not delay other lookups.

By default, an event loop uses one small thread pool for all lookups. An unresponsive name server blocks a thread for
ten seconds or more, so a few lookups can occupy the entire pool. All other lookups would then have to wait, even for
names that /etc/hosts or another name server could resolve.
"""

from __future__ import annotations

import asyncio
import socket
from contextlib import suppress
from ipaddress import ip_address
from threading import Thread

Found = list[str] | OSError


class NameResolver:
    """Resolves host names. Each in-flight lookup uses one thread, however many callers wait for the same name."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._in_flight: dict[str, asyncio.Future[Found]] = {}

    async def addresses(self, host: str) -> list[str]:
        """Return the addresses of a host in the order in which they are to be tried.

        Raises OSError if the host name is invalid or cannot be resolved.
        """
        if _is_address(host):
            return [host]
        lookup = self._in_flight.get(host)
        if lookup is None:
            lookup = self._in_flight[host] = self._loop.create_future()
            Thread(target=self._look_up, args=(host,), name="lookup", daemon=True).start()
        found = await asyncio.shield(lookup)  # other callers share this lookup
        if isinstance(found, OSError):
            raise found
        return found

    def _look_up(self, host: str) -> None:
        """Resolve a name on the lookup thread. The loop may be closed by the time the lookup returns."""
        try:
            rows = socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)
            found: Found = [str(row[4][0]) for row in rows]
        except OSError as error:
            found = error
        except UnicodeError:
            found = ConnectionError(f"{host} is not a valid host name")
        with suppress(RuntimeError):
            self._loop.call_soon_threadsafe(self._set_result, host, found)

    def _set_result(self, host: str, found: Found) -> None:
        self._in_flight.pop(host).set_result(found)


def _is_address(host: str) -> bool:
    try:
        return bool(ip_address(host.partition("%")[0]))
    except ValueError:
        return False
