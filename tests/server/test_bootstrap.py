"""The initial rows of a database to which no log entry has been applied."""

from __future__ import annotations

from pyetcd.server.bootstrap import init_auth_revision
from pyetcd.state.auth.records import REVISION_KEY
from pyetcd.state.mvcc.backend import Bucket
from pyetcd.state.mvcc.memory_backend import MemoryBackend


def test_empty_database_starts_at_auth_revision_one():
    backend = MemoryBackend()
    init_auth_revision(backend)
    assert backend.get(Bucket.AUTH, REVISION_KEY) == (1).to_bytes(8, "big")


def test_imported_database_keeps_its_auth_revision():
    backend = MemoryBackend()
    backend.put(Bucket.AUTH, REVISION_KEY, (7).to_bytes(8, "big"))
    backend.commit()
    init_auth_revision(backend)
    assert backend.get(Bucket.AUTH, REVISION_KEY) == (7).to_bytes(8, "big")
