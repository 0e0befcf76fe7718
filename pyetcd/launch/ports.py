"""Find and reserve free ports.

A port stays reserved even while its server is restarting.
"""

from __future__ import annotations

import itertools
import os
import socket
import weakref
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache
from threading import Lock

# These ports are below the kernel's ephemeral range, so an outgoing connection cannot take a port between the probe and
# the server's listen call.
PORTS = range(22000, 32000)
BLOCK, BLOCKS = 50, 4  # ports per block, and the maximum number of blocks per process


def free_port() -> int:
    """Return a port that stays reserved for this process, even while nothing listens on it.

    This function is thread-safe. Raises OSError if no port is free.
    """
    with _lock:
        return next(_ports())


@contextmanager
def keep_ports(*ports: int) -> Iterator[None]:
    """Keep ``free_port`` from returning ``ports`` again, for a server that restarts while many other servers start."""
    _kept.update(ports)
    try:
        yield
    finally:
        _kept.difference_update(ports)


class _PortAllocator:
    """Allocates free ports, and keeps other processes that use this class from allocating the same ports.

    A port looks free before its server starts and while its server is stopped. Each process therefore allocates ports
    only from blocks of consecutive ports that the process has reserved. To reserve a block, the process keeps a socket
    bound to the block's first port until the process exits. Other processes skip a block whose first port is in use.
    """

    def __init__(self) -> None:
        self._guards: list[socket.socket] = []
        self._turns = itertools.count()
        self._block: Iterator[int] = iter(())
        weakref.finalize(self, _close, self._guards)

    def __next__(self) -> int:
        while True:
            for port in self._block:
                if port not in _kept and (probe := _try_bind(port, socket.SO_REUSEADDR)):
                    probe.close()
                    return port
            self._block = self._next_block()

    def _next_block(self) -> Iterator[int]:
        guards = self._guards
        if len(guards) < BLOCKS and (guard := next(filter(None, map(_try_bind, PORTS[::BLOCK])), None)):
            guards.append(guard)
        if not guards:
            raise OSError(f"no free port found between {PORTS.start} and {PORTS.stop}")
        first: int = guards[next(self._turns) % len(guards)].getsockname()[1]
        return iter(range(first + 1, first + BLOCK))


def _close(guards: list[socket.socket]) -> None:
    for guard in guards:
        guard.close()


def _try_bind(port: int, *options: int) -> socket.socket | None:
    """Return a socket that is bound to ``port``, or None if the port is in use."""
    found = socket.socket()
    for option in options:
        found.setsockopt(socket.SOL_SOCKET, option, 1)
    try:
        found.bind(("127.0.0.1", port))
    except OSError:
        found.close()
        return None
    return found


@cache
def _ports() -> _PortAllocator:
    return _PortAllocator()


def _in_child() -> None:
    """Reset the port allocator in a forked child, so that the child reserves its own blocks of ports."""
    _ports.cache_clear()
    _lock.release()


_lock = Lock()
_kept: set[int] = set()
os.register_at_fork(before=_lock.acquire, after_in_parent=_lock.release, after_in_child=_in_child)
