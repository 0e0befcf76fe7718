"""A twisted.web site for tests of ports that also serve HTTP/1.1."""

from __future__ import annotations

from twisted.internet.task import Clock
from twisted.web.resource import Resource
from twisted.web.server import NOT_DONE_YET, Site


class Page(Resource):
    isLeaf = True

    def render_GET(self, request):  # type: ignore[no-untyped-def]
        if request.path == b"/large":
            Pushing(request)
            return NOT_DONE_YET
        return b"over HTTP/1.1\n"

    def render_POST(self, request):  # type: ignore[no-untyped-def]
        return request.content.read()


class Pushing:
    """Sends ten megabytes with a push producer, and fails if the transport applies no backpressure."""

    def __init__(self, request) -> None:  # type: ignore[no-untyped-def]
        self.request, self.left, self.paused, self.running = request, 160, False, False
        request.registerProducer(self, True)
        self.resumeProducing()

    def resumeProducing(self) -> None:
        self.paused = False
        if self.running:
            return
        self.running = True
        while self.left and not self.paused:
            self.left -= 1
            self.request.write(bytes(65536))
        self.running = False
        if not self.left:
            self.left = -1
            self.request.unregisterProducer()
            self.request.finish()

    def pauseProducing(self) -> None:
        self.paused = True

    def stopProducing(self) -> None:
        self.paused = True


def page_site(reactor: object = None) -> Site:
    """Return the site.

    Its factory requires a reactor, although the port's connections use the timers of their own loop.
    """
    return Site(Page(), reactor=reactor or Clock())
