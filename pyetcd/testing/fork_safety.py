"""Keep a forked child process from holding the file descriptors of its parent's embedded servers.

A fork copies every descriptor. While the child holds a copy, a port that the parent has closed still accepts
connections, a reset connection stays open, and a data directory stays locked.
"""

from __future__ import annotations

import os
import select
import socket
import stat
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from threading import Lock
from typing import Protocol
from weakref import WeakSet

from pyetcd.operations.config.config import Config

TIMEOUT_MILLISECONDS = 10_000


class Forkable(Protocol):
    """The interface of an embedded server that must be detached when the process forks."""

    def leave_to_parent(self) -> Config:
        """Detach from the server in a forked child, and return the server's configuration."""


running: WeakSet[Forkable] = WeakSet()
_one_fork = Lock()
_pipe: list[int] = []  # during a fork, the child closes this pipe after it has released the descriptors


def _before() -> None:
    _one_fork.acquire()
    if running:
        _pipe.extend(os.pipe())


def _in_parent() -> None:
    """In the parent, wait until the forked child has released its copies of the file descriptors.

    While the child has a copy, closing a descriptor in the parent does not free the port or the file lock.
    """
    try:
        if _pipe:
            os.close(_pipe.pop())
            child = select.poll()  # select() supports only the first 1024 descriptors
            child.register(_pipe[0])
            child.poll(TIMEOUT_MILLISECONDS)
            os.close(_pipe.pop())
    finally:
        _one_fork.release()


def _in_child() -> None:
    try:
        if running:
            _release_descriptors([server.leave_to_parent() for server in running])
            running.clear()
    finally:
        while _pipe:
            os.close(_pipe.pop())
        _one_fork.release()


def _release_descriptors(configs: list[Config]) -> None:
    """In a forked child, release the sockets and files of the parent's servers.

    Each file descriptor is redirected to /dev/null instead of being closed. The child still has copies of the parent's
    socket and file objects, and the redirection makes those objects harmless:

    - They cannot close an unrelated file, as they could if a descriptor were closed and its number reused.
    - They cannot unregister the parent's sockets from the event loop's poller, which the parent and the child share.
    """
    devnull = os.open(os.devnull, os.O_RDWR)
    for descriptor in list(_server_descriptors(configs)):
        os.dup2(devnull, descriptor, inheritable=False)
    os.close(devnull)


def _server_descriptors(configs: list[Config]) -> Iterator[int]:
    """Return the descriptors of the servers' sockets, and of files in their data directories."""
    ports, files = _ServerPorts(configs), {each for config in configs for each in _files(config)}
    for descriptor in map(int, os.listdir("/dev/fd")):
        with suppress(OSError):  # the descriptor that listed /dev/fd is already closed
            found = os.fstat(descriptor)
            if ports.owns_socket(descriptor) if stat.S_ISSOCK(found.st_mode) else (found.st_dev, found.st_ino) in files:
                yield descriptor


def _files(config: Config) -> Iterator[tuple[int, int]]:
    for directory in filter(None, (config.data_dir, config.wal_dir)):
        for path in (Path(directory), *Path(directory).rglob("*")):
            with suppress(OSError):
                found = path.lstat()
                yield found.st_dev, found.st_ino


class _ServerPorts:
    """Recognizes the sockets of the embedded servers by their port numbers.

    Comparing port numbers is enough, because the kernel never uses the port of a listening socket as the local port of
    an unrelated connection.
    """

    def __init__(self, configs: list[Config]) -> None:
        peers = [url for config in configs for url in config.listen_peer_urls]
        others = [
            url
            for config in configs
            for url in (*config.listen_client_urls, *config.listen_client_http_urls, *config.listen_metrics_urls)
        ]
        self._own = {url.socket_path if url.is_socket else url.port for url in (*peers, *others)}
        self._peer_ports = {url.port for url in peers}

    def owns_socket(self, descriptor: int) -> bool:
        """Return whether a socket belongs to an embedded server.

        Such a socket is a listener, an accepted connection, or a connection between members.
        """
        sock = socket.socket(fileno=descriptor)
        try:
            if _port(sock.getsockname()) in self._own:
                return True
            return _port(sock.getpeername()) in self._peer_ports
        finally:
            sock.detach()


def _port(name: object) -> object:
    """Return the port of an address, or the path of a Unix socket."""
    return name[1] if isinstance(name, tuple) else name


os.register_at_fork(before=_before, after_in_parent=_in_parent, after_in_child=_in_child)
