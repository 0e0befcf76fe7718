"""Predicts which requests alarms and permissions reject. The model in tests/model.py implements neither feature.

The permission rules are written independently of the server's. The users and roles are kept in a real AuthStore, which
applies each entry once, never crashes, and is reloaded after every change.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any

from pyetcd.api.rpc.errors import status
from pyetcd.errors import AuthOldRevision, Corrupt, EtcdError, NoSpace, PermissionDenied, UserEmpty
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.server.bootstrap import init_auth_revision
from pyetcd.state.apply.auth import AuthApplier
from pyetcd.state.auth.caller_identity import Caller
from pyetcd.state.auth.permissions import READ, READWRITE, WRITE
from pyetcd.state.auth.store import ROOT, AuthStore
from pyetcd.state.auth.tokens import NoTokens
from pyetcd.state.cluster.alarms import CORRUPT, NOSPACE
from pyetcd.state.mvcc.memory_backend import MemoryBackend
from tests.model import Compare, DeleteRange, Model, Op, Put, Refused, Txn

OLD_REVISION = status(AuthOldRevision())[1]
Need = tuple[int, bytes, bytes]  # READ or WRITE, and a key range
WRITES = ("put", "delete_range", "txn", "compaction", "lease_grant", "lease_revoke")


class Users:
    """An immutable snapshot of the users and roles."""

    def __init__(self, backend: MemoryBackend, model: Model) -> None:
        self.backend = backend
        self.auth = AuthStore(backend, NoTokens())
        self.auth.load()
        self._model = model

    def _keys(self, lease: int) -> list[bytes]:
        newest = self._model.states[self._model.revision]
        return [kv.key for kv in newest.values() if lease and kv.lease == lease]

    def check(self, field: str, message: Any, op: Op, caller: Caller) -> None:
        """Raise Refused unless the request is allowed."""
        if not self.auth.enabled:
            return
        if field.startswith("auth_"):
            _convert_error(lambda: self.auth.check_root(caller))
        needs = self._lease_needs(message.ID, caller) if field == "lease_revoke" else self._needs(op, caller)
        for need in needs:
            if caller.revision < self.auth.revision:
                raise Refused(OLD_REVISION if caller.revision else status(UserEmpty())[1])
            if not self._allows(caller.username, *need):
                raise Refused(status(PermissionDenied())[1])

    def check_reader(self, name: str, op: Op) -> None:
        """Raise Refused unless the user may perform this read."""
        self.check("range", None, op, Caller(name, self.auth.revision))

    def _needs(self, op: Op | Compare, caller: Caller) -> Iterator[Need]:
        if isinstance(op, Txn):
            for part in (*op.compare, *op.success, *op.failure):
                yield from self._needs(part, caller)
        elif isinstance(op, Put | DeleteRange):
            yield from ((kind, op.key, getattr(op, "end", b"")) for kind in (WRITE, READ)[: 1 + op.prev_kv])
            yield from self._lease_needs(getattr(op, "lease", 0), caller)
        elif op is not None:
            yield READ, op.key, op.end

    def _lease_needs(self, lease: int, caller: Caller) -> list[Need]:
        return [] if caller.username == ROOT else [(WRITE, key, b"") for key in self._keys(lease)]

    def _allows(self, name: str, kind: int, key: bytes, end: bytes) -> bool:
        """Return whether the user's permissions together cover the range. Scripts grant only bounded ranges."""
        roles = self.auth.users[name].roles if name in self.auth.users else ()
        if ROOT in roles:
            return True
        granted = [each for role in roles for each in self.auth.roles[role].keyPermission]
        covered = key
        for start, stop in sorted((each.key, each.range_end) for each in granted if each.permType in (kind, READWRITE)):
            if start <= covered < stop:
                covered = stop
        return covered > key and covered >= end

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
        self.tokens: dict[str, str] = {}  # the user of each valid token, by prefix

    def check(self, field: str, message: Any, op: Op, caller: Caller) -> None:
        """Raise Refused when this entry must have no effect."""
        kinds = {kind for _, kind in self.alarms} if field in WRITES else ()
        if CORRUPT in kinds:
            raise Refused(status(Corrupt())[1])
        if NOSPACE in kinds and (field == "lease_grant" or _contains_put(op)):
            raise Refused(status(NoSpace())[1])
        self.users.check(field, message, op, caller)

    def apply_entry(self, field: str, message: Any) -> None:
        """Apply an entry that changes alarms or users. Raises Refused if the entry fails."""
        if field == "alarm":
            change = self.alarms.add if message.action == rpc.AlarmRequest.ACTIVATE else self.alarms.discard
            change((message.memberID, message.alarm))
        elif field.startswith("auth_"):
            self.users = self.users.after(field, message)
            if field == "auth_disable":
                self.tokens = {}
            elif field in ("auth_user_delete", "auth_user_change_password"):
                self.tokens = {prefix: name for prefix, name in self.tokens.items() if name != message.name}
        elif field == "authenticate" and self.users.auth.enabled and message.name in self.users.auth.users:
            self.tokens[message.simple_token] = message.name


def _contains_put(op: Op) -> bool:
    return isinstance(op, Put) or (isinstance(op, Txn) and any(map(_contains_put, (*op.success, *op.failure))))


def _convert_error(check: Callable[[], object]) -> None:
    try:
        check()
    except EtcdError as error:
        raise Refused(status(error)[1]) from None
