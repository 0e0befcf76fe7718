"""Wraps a Server so that ``pyetcd migrate`` can use it to replicate another cluster.

Callbacks tell ``pyetcd migrate`` when the server begins to serve and when it stops.
"""

from __future__ import annotations

from collections.abc import Callable

from twisted.internet.defer import Deferred
from twisted.internet.threads import deferToThreadPool

from pyetcd.server.bootstrap import StartError
from pyetcd.server.mirror.member import MirrorRole
from pyetcd.server.mirror.migration_interface import MirrorControl
from pyetcd.server.server import Server

# Upstream etcd members crash on the Raft entries that a migration writes.
NOT_SINGLE_NODE = (
    "cannot run the migration, because the migration's target must be a single-node cluster, but other members "
    "have joined it. To continue the migration, remove those members from the target cluster. To keep those "
    "members and give up the migration, start this member with 'pyetcd' instead of 'pyetcd migrate start'"
)


class MirrorServer:
    """Starts and stops a Server that mirrors another cluster during a migration.

    This class implements process.serve.ServerLike.
    """

    def __init__(
        self,
        server: Server,
        *,
        accepts_writes: bool,
        on_serving: Callable[[MirrorControl], object],
        on_stopping: Callable[[], object],
        stop_server: Callable[[], object],
    ) -> None:
        """Wrap ``server`` so that it can mirror another cluster.

        Args:
            accepts_writes: Whether the member accepts client writes as soon as it starts. If false, client writes wait.
            on_serving: A callback that runs when the member begins to serve. It receives the MirrorControl object,
                which other threads use to control the member.
            on_stopping: A callback that runs on a separate thread at the start of the shutdown.
            stop_server: A function that shuts the server down. ``MirrorControl.stop`` calls this function.
        """
        self._server = server
        self._mirror = MirrorRole(server.parts, server.leader_tasks, accepts_writes=accepts_writes)
        self._on_serving = on_serving
        self._on_stopping = on_stopping
        self._control = MirrorControl(self._mirror, stop_server)

    def start(self) -> Deferred[None]:
        """Start the server. Raises StartError if the cluster has other members."""
        if not self._server.parts.member.engine.is_single_node:
            raise StartError(NOT_SINGLE_NODE)
        return self._server.start()

    def serve(self) -> None:
        self._server.serve(accepts_writes=self._mirror.accepts_writes)
        self._on_serving(self._control)

    def stop(self) -> Deferred[None]:
        return Deferred.fromCoroutine(self._stop())

    async def _stop(self) -> None:
        reactor = self._server.parts.loop.reactor
        try:  # on a thread, because the cleanup needs the member to keep running
            await deferToThreadPool(reactor, reactor.getThreadPool(), self._on_stopping)
        except Exception as error:  # a bug in pyetcd; the server must still stop
            self._server.parts.log.error("failed to shut down cleanly", error=error)
        self._control.detach()
        await self._server.stop()
