"""An in-memory member that starts from the data of a past revision.

The member accepts writes, but the written data is lost when the member stops.
"""

from __future__ import annotations

from collections.abc import Callable

from twisted.internet.defer import Deferred

from pyetcd.operations.config.config import Config
from pyetcd.operations.logs.logger import Logger
from pyetcd.server.bootstrap import LoadedState, init_auth_revision, initial_members, load_state
from pyetcd.server.datadir.state_at_revision import PastState
from pyetcd.server.memory_storage import MemoryState, MemoryStorage
from pyetcd.server.peers.raft_engine_selection import bootstrap_engine
from pyetcd.server.server import Load, Server
from pyetcd.server.twisted_event_loop import ServerLoop
from pyetcd.state.lease.lease import MAX_TTL, Lease, from_record
from pyetcd.state.mvcc.backend import Bucket
from pyetcd.state.mvcc.compaction import FINISHED, SCHEDULED


def in_memory(state: PastState) -> MemoryState:
    """Return an in-memory backend with the keys and leases of ``state``. The leases never expire.

    The backend has no users, so clients do not need the passwords of the backed-up cluster. It also has none of that
    cluster's members, whose names could conflict with the name of the member that serves the data.

    Any exception from reading ``state`` is propagated.
    """
    backend = MemoryState()
    for key, value in state.rows(Bucket.META):
        if key in (SCHEDULED, FINISHED):
            backend.put(Bucket.META, key, value)
    for key, value in state.rows(Bucket.KEY):
        backend.put(Bucket.KEY, key, value)
    for key, value in state.rows(Bucket.LEASE):
        backend.put(Bucket.LEASE, key, Lease(from_record(value, 0).id, MAX_TTL).to_record())
    return backend


def load_from(backend: MemoryState) -> Load:
    """Return a function for the ``load`` argument of ``server.build``, so that the new server uses ``backend``."""

    def load(config: Config, _log: Logger, loop: ServerLoop) -> LoadedState:
        own_id, cluster_id, members = initial_members(config)
        storage = MemoryStorage(loop.soon)
        storage.backend = backend
        init_auth_revision(backend)
        return load_state(config, own_id, cluster_id, storage, bootstrap_engine(config, own_id, members), is_new=True)

    return load


class PastServer:
    """Wraps a Server that serves restored data, and runs a callback when the server begins to accept clients."""

    def __init__(self, server: Server, serving: Callable[[], object]) -> None:
        self.server = server
        self.serving = serving

    def start(self) -> Deferred[None]:
        return self.server.start()

    def serve(self) -> None:
        self.server.serve()
        self.serving()

    def stop(self) -> Deferred[None]:
        return self.server.stop()
