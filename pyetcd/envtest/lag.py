"""Delays the selected watches, and counts their events."""

from __future__ import annotations

from pyetcd.envtest.delay_line import DelayLine
from pyetcd.envtest.duplicates.recorder import ObjectRecorder, request_readable_response
from pyetcd.envtest.run_directory import RunDirectory, RunSettings
from pyetcd.envtest.selection import Selection
from pyetcd.testing.kubernetes.exploration.watch_stream import WatchStream
from pyetcd.testing.kubernetes.proxy.connection import Exchange
from pyetcd.testing.kubernetes.proxy.request import Headers, Request


class Lag:
    def __init__(
        self, settings: RunSettings, run: RunDirectory, selection: Selection, recorder: ObjectRecorder | None
    ) -> None:
        self._settings = settings
        self._run = run
        self._selection = selection
        self._recorder = recorder

    def intercept(self, request: Request, line: DelayLine) -> Exchange:
        if self._recorder:
            request_readable_response(request)
        else:
            request.replace_header(b"accept-encoding", b"identity")
        self._run.record("watched", request.resource)
        watch = _Watch(request, self._settings.lag, line, self._run, self._recorder)
        if self._settings.resources:
            watch.delay = self._selection.match(request, self._settings.resources, watch.select)
        return watch


class _Watch(Exchange):
    def __init__(
        self, request: Request, seconds: float, line: DelayLine, run: RunDirectory, recorder: ObjectRecorder | None
    ) -> None:
        self._seconds = seconds
        self._resource = request.resource
        self._line = line
        self._run = run
        self._recorder = recorder
        self._stream: WatchStream | None = None
        # A manager waits for the initial events of a watch-list, so a long lag on them would only time tests out.
        self._is_listing = recorder is not None and request.query.get("sendInitialEvents") == "true"

    def select(self, names: list[str]) -> None:
        for name in names:
            self._run.record("matched", name)
        if not names:
            self._seconds = 0.0

    def on_headers(self, status: int, headers: Headers) -> bool:
        media_type = dict(headers).get(b"content-type", b"")
        if status != 200:
            self._seconds = 0.0
        elif (self._seconds or self._recorder) and (b"json" in media_type or b"protobuf" in media_type):
            self._stream = WatchStream(b"protobuf" in media_type)
        elif self._seconds:
            self._run.record("uncounted", self._resource)
        return False

    def on_data(self, data: bytes) -> bytes:
        was_listing, count = self._is_listing, 0
        for event in self._stream.feed(data) if self._stream else ():
            if event.type == "BOOKMARK":
                self._is_listing = False
            elif not self._is_listing:
                count += 1
                if self._recorder:
                    self._recorder.note_event(self._resource, event, self._seconds)
        if count or not was_listing:
            self._line.seconds = self._seconds  # The headers have passed without a delay.
        if count and self._seconds:
            self._run.record("delayed", self._resource, count)
        return data
