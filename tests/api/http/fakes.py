"""A fake member and logger, and a helper that sends an HTTP request to the health handlers."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from twisted.internet.testing import StringTransport

from pyetcd.api.http.health import health_handlers
from pyetcd.api.http.member_status import HealthCounters
from pyetcd.api.http.router import HTTPRouter, version_handler
from pyetcd.api.http.twisted_site import GatewayFactory
from tests.api.http.exchanges import mask


class FakeMember:
    has_leader = True
    is_learner = False
    cluster_version: str | None = "3.7.0"
    storage_version: str | None = "3.7.0"

    def __init__(self, *alarms: str, read: str | None = None) -> None:
        self._alarms = alarms
        self._read = read

    def alarms(self) -> Iterable[str]:
        return self._alarms

    def check_read(self, linearizable: bool, done: Callable[[str | None], object]) -> None:
        done(self._read)


class SilentLog:
    def debug(self, text: str, fields: object = None, /, **more: object) -> None: ...

    warn = error = debug


def send_request(member: FakeMember, request: str, **rules: tuple[str, ...]) -> tuple[str, bool]:
    counters = HealthCounters()
    handlers = {"/version": version_handler(member, "3.7.1"), **health_handlers(member, counters, SilentLog())}
    channel = GatewayFactory(HTTPRouter(handlers, log=SilentLog(), **rules), timeout=None).buildProtocol(None)
    transport = StringTransport()
    channel.makeConnection(transport)
    channel.dataReceived(request.encode("latin-1"))
    return mask(transport.value()), not transport.disconnecting
