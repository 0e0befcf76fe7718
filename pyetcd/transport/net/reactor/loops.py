"""Creates the reactor's event loop: uvloop if it is installed, and otherwise asyncio's own loop."""

from __future__ import annotations

import asyncio
import sys
from typing import Literal, cast


def new_loop(prefer: Literal["uvloop", "asyncio"] = "uvloop") -> asyncio.AbstractEventLoop:
    """Create an event loop without starting it."""
    if prefer == "uvloop" and sys.platform != "win32":
        try:
            import uvloop
        except ImportError:
            pass
        else:
            return cast(asyncio.AbstractEventLoop, uvloop.new_event_loop())
    return asyncio.SelectorEventLoop()
