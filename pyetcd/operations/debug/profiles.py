"""Serves the profiles under ``/debug/pprof/`` if --enable-pprof is set.

The paths are those of Go's net/http/pprof, but the profiles are Python profiles in text form. They are disabled by
default, as in etcd, because a client could abuse them to slow the server down.
"""

from __future__ import annotations

import cProfile
import io
import pstats
import sys
import threading
import traceback
from collections.abc import Callable, Mapping

from pyetcd.api.http.response_writer import TEXT, Done, Handler, Request, Response
from pyetcd.command_line.redact_args import without_secrets
from pyetcd.operations.debug.heap_profile import HeapProfiler

PREFIX = "/debug/pprof/"
DEFAULT_SECONDS = 30.0
"""The duration of a profile in seconds, unless ``?seconds=`` is given."""
MAX_SECONDS = 3600.0
_MAX_LINES = 200
_BUSY = b"Could not enable CPU profiling: cpu profiling already in use\n"
_DESCRIPTIONS = {
    "cmdline": "The command line of the server, with arguments separated by NUL bytes.",
    "goroutine": "The current stack trace of every thread.",
    "heap": "Object counts by type. Add ?seconds=30 to list the memory that is allocated and not freed in 30 seconds.",
    "profile": "A CPU profile of the event loop. Add ?seconds=N to set the duration, which is 30 seconds by default.",
}
CallLater = Callable[[float, Callable[[], object]], object]
"""Calls a function on the event loop's thread after a number of seconds."""


def profile_handlers(call_later: CallLater) -> Mapping[str, Handler]:
    """Return the handlers of the profiling endpoints by path.

    The function ``call_later`` schedules a callback after a delay. The callback must run on the same thread as the
    handlers, because the profiler measures that thread.
    """
    return {
        PREFIX: _index,
        PREFIX + "cmdline": _command_line,
        PREFIX + "goroutine": _threads,
        PREFIX + "heap": HeapProfiler(call_later),
        PREFIX + "profile": Profiler(call_later),
    }


def _text(body: str) -> Response:
    return Response(200, body.encode(), {"Content-Type": TEXT, "X-Content-Type-Options": "nosniff"})


def _index(request: Request, done: Done) -> None:
    rows = "".join(f"<li><a href='{name}'>{name}</a>: {text}</li>\n" for name, text in _DESCRIPTIONS.items())
    page = f"<html><head><title>{PREFIX}</title></head><body>\n<ul>\n{rows}</ul>\n</body></html>\n"
    headers = {"Content-Type": "text/html; charset=utf-8", "X-Content-Type-Options": "nosniff"}
    done(Response(200, page.encode(), headers))


def _command_line(request: Request, done: Done) -> None:
    done(_text("\0".join(without_secrets(sys.argv))))


def _threads(request: Request, done: Done) -> None:
    names = {thread.ident: thread.name for thread in threading.enumerate()}
    stacks = []
    for ident, frame in sys._current_frames().items():
        stacks.append(f"{names.get(ident, 'thread')} {ident}:\n{''.join(traceback.format_stack(frame))}")
    done(_text("\n".join(stacks)))


class Profiler:
    """The handler for ``/debug/pprof/profile``, which records a CPU profile.

    As in Go, only one profile can run at a time.
    """

    def __init__(self, call_later: CallLater) -> None:
        self._call_later = call_later
        self._busy = False

    def __call__(self, request: Request, done: Done) -> None:
        profile = cProfile.Profile()
        try:
            if self._busy:
                raise ValueError
            profile.enable()
        except ValueError:  # also raised if another profiler is active on this thread
            done(Response(500, _BUSY, {"Content-Type": TEXT, "X-Content-Type-Options": "nosniff", "X-Go-Pprof": "1"}))
            return
        self._busy = True
        self._call_later(requested_seconds(request), lambda: self._end(profile, done))

    def _end(self, profile: cProfile.Profile, done: Done) -> None:
        profile.disable()
        self._busy = False
        output = io.StringIO()
        if profile.getstats():
            pstats.Stats(profile, stream=output).sort_stats("tottime").print_stats(_MAX_LINES)
        done(_text(output.getvalue()))


def requested_seconds(request: Request) -> float:
    """Return the value of ``?seconds=``. As in Go, the default is used unless the value is a positive number."""
    try:
        seconds = float(request.values("seconds")[0])
    except (IndexError, ValueError):
        return DEFAULT_SECONDS
    return min(seconds, MAX_SECONDS) if seconds > 0 else DEFAULT_SECONDS
