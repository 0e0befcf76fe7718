"""Runs blocking lookups concurrently, so that an unresponsive name server delays only its own lookup.

Each lookup runs on its own daemon thread, because a call to the resolver cannot be canceled.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable
from ipaddress import ip_address
from threading import Thread
from typing import Final

from pyetcd.operations.config.initial_cluster import resolve_host

LOOKUP_TIMEOUT: Final = 10.0
"""Timeout in seconds for a name lookup. A resolver waits five seconds for each of its servers."""


class ConcurrentResolver:
    """A callable that resolves a host name to an IP address.

    The constructor takes all host names that will be needed, and the first call looks them all up concurrently. A call
    returns the name unchanged if the name has no address or its lookup times out.
    """

    def __init__(
        self, hosts: Iterable[str], timeout: float = LOOKUP_TIMEOUT, resolve: Callable[[str], str] = resolve_host
    ) -> None:
        self._hosts = {host for host in hosts if host and not _is_address(host)}
        self._timeout = timeout
        self._resolve = resolve
        self._found: dict[str, str] = {}
        self._threads: dict[str, Thread] = {}
        self._deadline = 0.0

    def __call__(self, host: str) -> str:
        if not self._threads:
            self._deadline = time.monotonic() + self._timeout
            for each in self._hosts:
                self._threads[each] = Thread(target=self._look_up, args=(each,), name="lookup", daemon=True)
                self._threads[each].start()
        if host in self._threads:
            self._threads[host].join(max(self._deadline - time.monotonic(), 0.0))
        return self._found.get(host, host)

    def _look_up(self, host: str) -> None:
        self._found[host] = self._resolve(host)


def _is_address(host: str) -> bool:
    try:
        return bool(ip_address(host.partition("%")[0]))
    except ValueError:
        return False
