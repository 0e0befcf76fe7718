"""Runs many servers in one process and on one reactor.

Usage: ``python -m tests.server.many_servers memory|FOLDER SERVERS ROUNDS``

Each round starts SERVERS servers and prints their addresses as one line of JSON. A line on standard input stops the
servers. The next output line lists the resources that remain in the process.
"""

from __future__ import annotations

import gc
import json
import os
import sys
import threading
from collections import Counter

from twisted.internet.defer import gatherResults
from twisted.internet.threads import deferToThreadPool

from pyetcd.operations.config.command_line import parse_command_line
from pyetcd.operations.config.load import load_config
from pyetcd.operations.logs.logger import Logger, LogOutput
from pyetcd.server.bootstrap import open_member
from pyetcd.server.server import Server, build
from pyetcd.testing.memory_storage import MemoryDisk
from pyetcd.transport.net.reactor.reactor import LoopReactor
from tests.transport.net.on_reactor import run, turn

SILENT = Logger(LogOutput([]))


def new_server(reactor: LoopReactor, folder: str, name: str, *more: str) -> Server:
    """Build a server that stores its data in a directory or in memory."""
    flags = [
        f"--data-dir={folder}/{name}",
        "--listen-client-urls=http://127.0.0.1:0",
        "--advertise-client-urls=http://127.0.0.1:2379",
        "--listen-peer-urls=http://127.0.0.1:0",
        "--bcrypt-cost=4",
        *more,
    ]
    config, log = load_config(["test"], parse_command_line(flags), {}, SILENT)
    load = MemoryDisk().load if folder == "memory" else open_member
    return build(config, log, reactor, crash=crash, load=load)


def crash(error: BaseException) -> None:
    raise error


def open_files() -> list[str]:
    """List the open files without socket numbers.

    The descriptor of the listing itself is already closed and is skipped.
    """
    paths = [f"/proc/self/fd/{name}" for name in os.listdir("/proc/self/fd")]
    return sorted(os.readlink(path).split(":")[0] for path in paths if os.path.lexists(path))


def remaining_resources(reactor: LoopReactor) -> dict[str, object]:
    """Return the resources that a stopped server could leak."""
    gc.collect()
    return {
        "reactor": "twisted.internet.reactor" in sys.modules,
        "threads": sorted(thread.name for thread in threading.enumerate()),
        "files": open_files(),
        "timers": len(reactor.getDelayedCalls()),
        "objects": Counter(type(each).__qualname__ for each in gc.get_objects()),
    }


async def main(reactor: LoopReactor, folder: str, servers: int, rounds: int) -> None:
    reactor.getThreadPool().adjustPoolsize(servers + 1, servers + 1)  # Otherwise, its size would depend on timing.
    for number in range(rounds):
        running = [new_server(reactor, folder, f"{number}-{at}") for at in range(servers)]
        await gatherResults([server.start() for server in running])
        for server in running:
            server.serve()
        print(json.dumps([address for server in running for address in server.addresses]), flush=True)
        await deferToThreadPool(reactor, reactor.getThreadPool(), sys.stdin.readline)
        await gatherResults([server.stop() for server in running])
        del running, server
        await turn(reactor)  # asyncio closes an aborted connection in the next iteration.
        print(json.dumps(remaining_resources(reactor)), flush=True)


if __name__ == "__main__":
    run(lambda reactor: main(reactor, sys.argv[1], int(sys.argv[2]), int(sys.argv[3])), "asyncio", limit=3600)
