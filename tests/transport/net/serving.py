"""A server process for the network tests. ``python -m tests.transport.net.serving LOOP`` prints its port.

The process reads commands from standard input. ``stop LIMIT`` stops the server gracefully, prints ``stopped`` and
exits. ``open`` prints the number of connections.
"""

from __future__ import annotations

import functools
import sys
import threading

from pyetcd.transport.http2.connection import Connection
from pyetcd.transport.net.address import bind, parse_url
from pyetcd.transport.net.listener import listen_on
from pyetcd.transport.net.reactor.reactor import LoopReactor, new_loop
from tests.transport.http2.peer import EchoRouter
from tests.transport.net.page import page_site


def main(kind: str) -> None:
    reactor = LoopReactor(new_loop(kind))
    router = EchoRouter()
    router.rope_size = 50_000_000
    listening = bind(parse_url("http://localhost:0"))
    port = listen_on(listening, functools.partial(Connection, router), page_site(reactor), reactor=reactor)
    say(port.name)

    def stop(limit: float) -> None:
        port.stop(limit).addCallback(lambda _: say("stopped")).addCallback(lambda _: reactor.stop())

    def obey(line: str) -> None:
        command, *arguments = line.split()
        if command == "stop":
            stop(float(arguments[0]))
        elif command == "open":
            say(f"{len(port.sessions)} {len(port.others)} {port.opened}")

    def read() -> None:
        for line in sys.stdin:
            reactor.callFromThread(obey, line)

    threading.Thread(target=read, daemon=True).start()
    reactor.run(installSignalHandlers=False)


def say(text: str) -> None:
    print(text, flush=True)


if __name__ == "__main__":
    main(sys.argv[1])
