"""Limits the TLS handshake work in each event loop iteration, so that new clients do not delay existing clients."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Final

from pyetcd.base.event_loop_interface import EventLoop

_STEPS_PER_TURN: Final = 2
"""The maximum number of handshake steps per iteration.

Each step takes up to a millisecond of public-key cryptography.
"""


class HandshakeQueue:
    """A queue of callbacks that each advance a TLS handshake. Only a few callbacks run per event loop iteration."""

    def __init__(self, loop: EventLoop) -> None:
        self._loop = loop
        self._waiting: deque[Callable[[], None]] = deque()

    def soon(self, step: Callable[[], None]) -> None:
        if not self._waiting:
            self._loop.soon(self._run)
        self._waiting.append(step)

    def _run(self) -> None:
        for _ in range(min(_STEPS_PER_TURN, len(self._waiting))):
            self._waiting.popleft()()
        if self._waiting:
            self._loop.soon(self._run)
