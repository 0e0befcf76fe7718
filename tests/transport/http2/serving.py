"""A server process for tests: ``python -m tests.transport.http2.serving plain|grpc LOOP`` prints its port."""

from __future__ import annotations

import functools
import sys

from pyetcd.transport.http2.connection import Connection
from pyetcd.transport.http2.limits import ConnectionSettings
from pyetcd.transport.net.address import bind, parse_url
from pyetcd.transport.net.listener import listen_on
from pyetcd.transport.net.reactor.reactor import LoopReactor, new_loop
from tests.transport.http2.peer import EchoRouter
from tests.transport.http2.plain import PlainResolver, PlainRouter
from tests.transport.net.page import page_site


def main(application: str, kind: str) -> None:
    reactor = LoopReactor(new_loop(kind))
    settings = ConnectionSettings(max_concurrent_streams=100)
    if application == "plain":
        new = functools.partial(Connection, PlainRouter(), settings, resolver=PlainResolver(settings))
    else:
        new = functools.partial(Connection, EchoRouter(), settings)
    port = listen_on(bind(parse_url("http://127.0.0.1:0")), new, page_site(reactor), reactor=reactor)
    print(port.name.rpartition(":")[2], flush=True)
    reactor.run(installSignalHandlers=False)


if __name__ == "__main__":
    main(*sys.argv[1:])
