"""Predicts which requests alarms and permissions reject. The model in tests/model.py implements neither feature.

The simulation does not test the permission rules. It tests that all members make the same decision after the same
entry. The prediction therefore uses a real AuthStore, which applies each entry once, never crashes, and is reloaded
after every change.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from pyetcd.api.rpc.errors import status
from pyetcd.errors import AuthOldRevision, Corrupt, EtcdError, NoSpace
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.server.bootstrap import init_auth_revision
from pyetcd.state.apply.auth import AuthApplier, PermissionChecks
from pyetcd.state.auth.caller_identity import Caller
from pyetcd.state.auth.store import AuthStore
from pyetcd.state.auth.tokens import NoTokens
from pyetcd.state.cluster.alarms import CORRUPT, NOSPACE
from pyetcd.state.mvcc.memory_backend import MemoryBackend
from tests.model import Model, Op, Put, Refused, Txn

OLD_REVISION = status(AuthOldRevision())[1]
WRITES = ("put", "delete_range", "txn", "compaction", "lease_grant", "lease_revoke")


class Users:
    """An immutable snapshot of the users and roles."""

    def __init__(self, backend: MemoryBackend, model: Model) -> None:
        self.backend = backend
        self.auth = AuthStore(backend, NoTokens())
        self.auth.load()
        self._model = model
        self._checks = PermissionChecks(self.auth, self._keys)

    def _keys(self, lease: int) -> list[bytes]:
        newest = self._model.states[self._model.revision]
        return [kv.key for kv in newest.values() if lease and kv.lease == lease]

    def check(self, field: str, message: Any, caller: Caller) -> None:
        """Raise Refused unless the request is allowed."""
        if self.auth.enabled:
            _convert_error(lambda: self._checks.check(field, message, caller))

    def check_reader(self, name: str, message: Any) -> None:
        """Raise Refused unless the user may perform this read."""
        self.check("range", message, Caller(name, self.auth.revision))

    def after(self, field: str, message: Any) -> Users:
        """Return the users and roles after an Auth request. Raises Refused if the request fails."""
        changed = Users(self.backend.copy(), self._model)
        _convert_error(lambda: AuthApplier(changed.auth, self._model).handlers()[field](message, 0.0))
        return Users(changed.backend, self._model)


class RejectionModel:
    """The alarms and users after the last applied entry."""

    def __init__(self, model: Model) -> None:
        backend = MemoryBackend()
        init_auth_revision(backend)
        self.users = Users(backend, model)
        self.alarms: set[tuple[int, int]] = set()

    def check(self, field: str, message: Any, op: Op, caller: Caller) -> None:
        """Raise Refused when this entry must have no effect."""
        kinds = {kind for _, kind in self.alarms} if field in WRITES else ()
        if CORRUPT in kinds:
            raise Refused(status(Corrupt())[1])
        if NOSPACE in kinds and (field == "lease_grant" or _contains_put(op)):
            raise Refused(status(NoSpace())[1])
        self.users.check(field, message, caller)

    def apply_entry(self, field: str, message: Any) -> None:
        """Apply an entry that changes alarms or users. Raises Refused if the entry fails."""
        if field == "alarm":
            change = self.alarms.add if message.action == rpc.AlarmRequest.ACTIVATE else self.alarms.discard
            change((message.memberID, message.alarm))
        elif field.startswith("auth_"):
            self.users = self.users.after(field, message)


def _contains_put(op: Op) -> bool:
    return isinstance(op, Put) or (isinstance(op, Txn) and any(map(_contains_put, (*op.success, *op.failure))))


def _convert_error(check: Callable[[], object]) -> None:
    try:
        check()
    except EtcdError as error:
        raise Refused(status(error)[1]) from None
