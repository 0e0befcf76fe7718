"""Lets the source of a lazily sent response ask its sender to wait."""

from __future__ import annotations

from collections.abc import Callable


class Pause(bytes):
    """An empty piece of a response, which announces that the next piece needs a disk read.

    A sender that can wait passes a callback to ``when_ready``. Any other consumer can ignore the piece.
    """

    when_ready: Callable[[Callable[[], object]], object]


def make_pause(when_ready: Callable[[Callable[[], object]], object]) -> Pause:
    pause = Pause()
    pause.when_ready = when_ready
    return pause
