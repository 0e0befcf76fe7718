"""Runs the peer client during startup, when the member's own event loop is not available yet."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from queue import SimpleQueue
from threading import Thread
from typing import TypeVar

from pyetcd.consensus.rafthttp.http_client import REQUEST_ERRORS, HTTPResponse
from pyetcd.consensus.rafthttp.peer_client import PeerClient
from pyetcd.consensus.rafthttp.task_group import TaskGroup
from pyetcd.operations.config.config import Config
from pyetcd.operations.config.peer_dialer import peer_contexts, peer_dialer
from pyetcd.transport.net.reactor.reactor import LoopReactor
from pyetcd.transport.net.twisted_event_loop import Reactor
from pyetcd.transport.tls.client_contexts import ClientContexts

T = TypeVar("T")


class StartupRequests:
    """A blocking interface to a PeerClient that runs on another thread. Use ``startup_requests`` to create it."""

    def __init__(self, reactor: Reactor, client: PeerClient, tasks: TaskGroup, contexts: ClientContexts) -> None:
        self.contexts = contexts
        self._reactor = reactor
        self._client = client
        self._tasks = tasks

    def get(
        self,
        peers: Iterable[Sequence[str]],
        path: str,
        parse: Callable[[HTTPResponse], T],
        body: bytes = b"",
        on_error: Callable[[Exception], object] = lambda error: None,
    ) -> Iterator[T]:
        """Send a GET request to all peers concurrently, and yield the parsed responses as they arrive.

        Each item of ``peers`` has the URLs of one member. A failed request or an invalid response goes to ``on_error``.
        """
        results: SimpleQueue[T | Exception] = SimpleQueue()

        async def fetch(urls: Sequence[str]) -> None:
            try:
                results.put(parse(await self._client.request("GET", urls, path, body)))
            except Exception as error:
                results.put(error)

        requests = [fetch(urls) for urls in peers]
        for request in requests:
            self._reactor.callFromThread(self._tasks.start, request)
        for _ in requests:
            result = results.get()
            if isinstance(result, REQUEST_ERRORS):
                on_error(result)
            elif isinstance(result, Exception):
                raise result
            else:
                yield result


@contextmanager
def startup_requests(config: Config, timeout: float, cluster_id: int = 0) -> Iterator[StartupRequests]:
    """Provide a blocking peer client. Leaving the block cancels the remaining requests and stops the client's thread.

    ``timeout`` is in seconds, and applies separately to connecting and to each response.
    """
    reactor: Reactor = LoopReactor()
    contexts = peer_contexts(config)
    client, tasks = PeerClient(peer_dialer(config, reactor, timeout, contexts), cluster_id, timeout), TaskGroup(reactor)
    thread = Thread(target=reactor.run, args=(False,), name="peer requests", daemon=True)
    thread.start()
    try:
        yield StartupRequests(reactor, client, tasks, contexts)
    finally:
        for step in (tasks.cancel, client.close, reactor.stop):
            reactor.callFromThread(step)
        thread.join()
        reactor.close()
