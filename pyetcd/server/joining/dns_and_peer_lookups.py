"""Runs blocking lookups concurrently, so that an unresponsive name server or member delays only its own lookup.

Each lookup runs on its own daemon thread, because a call to the resolver cannot be canceled.
"""

from __future__ import annotations

import socket
import time
from collections.abc import Callable, Iterable, Iterator
from ipaddress import ip_address
from queue import Empty, SimpleQueue
from threading import Thread
from typing import Final, TypeVar

from pyetcd.operations.config.initial_cluster import resolve_host

T = TypeVar("T")

LOOKUP_TIMEOUT: Final = 10.0
"""Timeout in seconds for a name lookup. A resolver waits five seconds for each of its servers."""


def run_concurrently(queries: Iterable[Callable[[], T]]) -> Iterator[T]:
    """Call all functions concurrently, and yield the results as they arrive. Exceptions are propagated."""
    results: SimpleQueue[tuple[T | None, BaseException | None]] = SimpleQueue()
    threads = [Thread(target=_run_query, args=(each, results), name="question", daemon=True) for each in queries]
    for thread in threads:
        thread.start()
    for _ in threads:
        answer, error = results.get()
        if error is not None:
            raise error
        yield answer  # type: ignore[misc]  # not None if there is no error


def addresses(host: str, timeout: float = LOOKUP_TIMEOUT) -> list[str]:
    """Return the addresses of a host in the order in which to try them.

    Raises OSError if the lookup fails, and TimeoutError if the lookup takes longer than ``timeout`` seconds.
    """
    if _is_address(host):
        return [host]
    results: SimpleQueue[tuple[list[str] | None, BaseException | None]] = SimpleQueue()
    Thread(target=_run_query, args=(lambda: _look_up(host), results), name="lookup", daemon=True).start()
    try:
        found, error = results.get(timeout=timeout)
    except Empty:
        raise TimeoutError(f"lookup {host}: i/o timeout") from None
    if found is None:
        raise OSError(str(error)) from error
    return found


class ConcurrentResolver:
    """A callable that resolves a host name to an IP address.

    The constructor takes all host names that will be needed, and the first call looks them all up concurrently. A call
    returns the name unchanged if the name has no address or its lookup times out.
    """

    def __init__(
        self, hosts: Iterable[str], timeout: float = LOOKUP_TIMEOUT, resolve: Callable[[str], str] = resolve_host
    ) -> None:
        self._hosts = {host for host in hosts if not _is_address(host)}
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


def _run_query(query: Callable[[], T], results: SimpleQueue[tuple[T | None, BaseException | None]]) -> None:
    try:
        results.put((query(), None))
    except BaseException as error:
        results.put((None, error))


def _look_up(host: str) -> list[str]:
    return [str(row[4][0]) for row in socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)]


def _is_address(host: str) -> bool:
    try:
        return bool(ip_address(host.partition("%")[0]))
    except ValueError:
        return False
