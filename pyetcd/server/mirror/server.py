"""A server whose member mirrors another cluster, and tells the mirror when it serves and when it ends."""

from __future__ import annotations

from collections.abc import Callable

from twisted.internet.defer import Deferred
from twisted.internet.threads import deferToThreadPool

from pyetcd.server.bootstrap import StartError
from pyetcd.server.mirror.control import MirrorControl
from pyetcd.server.mirror.member import MirroredMember
from pyetcd.server.server import Server

HAS_OTHERS = (
    "this member has other members, and official ones end at what a migration writes into the log: "
    "remove them first, or start it without the word migrate"
)


class MirrorServer:
    """A Server and its mirror, started and stopped together (process.serve.Running)."""

    def __init__(
        self,
        server: Server,
        *,
        takes_writes: bool,
        serving: Callable[[MirrorControl], object],
        stopping: Callable[[], object],
        end: Callable[[], object],
    ) -> None:
        """
        takes_writes  from the start
        serving       is given the control of the member once it serves
        stopping      runs before anything is stopped, on a thread of its own
        end           what MirrorControl.stop() does
        """
        self._server = server
        self._mirror = MirroredMember(server.parts, server.duties, takes_writes=takes_writes)
        self._serving = serving
        self._stopping = stopping
        self._end = end

    def start(self) -> Deferred[None]:
        """Start the server; raises StartError when the member is not alone."""
        if not self._server.parts.member.engine.is_alone:
            raise StartError(HAS_OTHERS)
        return self._server.start()

    def serve(self) -> None:
        self._server.serve(takes_writes=self._mirror.takes_writes)
        self._serving(MirrorControl(self._mirror, self._end))

    def stop(self) -> Deferred[None]:
        return Deferred.fromCoroutine(self._stop())

    async def _stop(self) -> None:
        reactor = self._server.parts.loop.reactor
        try:  # on a thread: what it has to undo needs the member
            await deferToThreadPool(reactor, reactor.getThreadPool(), self._stopping)
        except Exception as error:  # our own bug: the server stops all the same
            self._server.parts.log.error("failed to stop in order", error=error)
        await self._server.stop()
