"""Detects that a peer's process has exited.

When a process exits, the kernel closes its connections and immediately refuses new connections. A machine that is
powered off or partitioned, or a process that is paused, does not refuse connections. Only a timeout can detect those
failures.
"""

from __future__ import annotations

from collections.abc import Callable

from pyetcd.consensus.rafthttp.urls import Urls


class PeerExitDetector:
    """Detects the exit of one peer's process.

    The callback ``on_exit`` is called when all streams to the peer are closed and every URL of the peer refuses
    connections.
    """

    def __init__(self, urls: Urls, on_exit: Callable[[], object]) -> None:
        self._urls = urls
        self._on_exit = on_exit
        self._streams = 0
        self._was_connected = False
        """Whether a stream to the peer has been open since the peer's last detected exit.

        No exit is reported otherwise, because a peer that was never reached may still be running.
        """
        self._refused: set[str] = set()

    def stream_begins(self) -> None:
        self._streams += 1
        self._was_connected = True
        self._refused.clear()

    def stream_ends(self) -> None:
        self._streams -= 1

    def connection_refused(self, url: str) -> None:
        """Record that a connection to ``url`` was refused, and report the peer's exit if all of the following are true:

        - The peer was connected earlier.
        - All streams of the peer are closed.
        - All URLs of the peer refuse connections.
        """
        self._refused.add(url)
        if self._was_connected and not self._streams and self._refused.issuperset(self._urls.all):
            self._was_connected = False
            self._on_exit()
