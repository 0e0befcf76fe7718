"""Script steps that send client requests."""

from __future__ import annotations

from pyetcd.pb import auth_pb2 as authpb
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.state.apply.large_requests import MAX_SINGLE_STEP_KEYS
from tests.datadriven import Command
from tests.model import Compare, DeleteRange, Put, Range, Txn
from tests.simulation.client import Client
from tests.simulation.watcher import WATCH_OPTIONS, Watcher

TXN_OPERATIONS = 128


def int_option(step: Command, name: str) -> int:
    """Return a numeric option of the step, or 0 if the step does not have the option."""
    return int(step.options.get(name, 0))


def _arguments(step: Command) -> list[bytes]:
    return [word.encode() for word in step.words if word not in ("together", *WATCH_OPTIONS)]


def _put(client: Client, step: Command) -> None:
    key, value = _arguments(step)
    value = value.ljust(int_option(step, "size"), b".")
    client.ask(Put(key, value, int_option(step, "lease"), prev_kv="prev" in step.words))


def _get(client: Client, step: Command) -> None:
    client.ask(Range(*_arguments(step), revision=int_option(step, "revision"), limit=int_option(step, "limit")))


def _delete(client: Client, step: Command) -> None:
    client.ask(DeleteRange(*_arguments(step), prev_kv="prev" in step.words))


def _swap(client: Client, step: Command) -> None:
    key, old, new = _arguments(step)
    client.ask(Txn((Compare(key, target=3, operand=old),), (Put(key, new),), (Range(key),)))


def _both(client: Client, step: Command) -> None:
    first_key, second_key, value = _arguments(step)
    client.ask(Txn((), (Put(first_key, value), Put(second_key, value))))


def _bulk_put(client: Client, step: Command) -> None:
    """Create so many keys that deleting them takes several event loop iterations."""
    (prefix,) = _arguments(step)
    for first in range(0, MAX_SINGLE_STEP_KEYS + 1, TXN_OPERATIONS):
        client.ask(Txn((), tuple(Put(prefix + b"%d" % n, b"") for n in range(first, first + TXN_OPERATIONS))))


def _watch(client: Client, step: Command) -> None:
    Watcher(client, DeleteRange(*_arguments(step)), int_option(step, "from"), step.words)


def _alarm(client: Client, step: Command) -> None:
    """Raise or disarm an alarm of member 1. The request can go to any node."""
    action = rpc.AlarmRequest.ACTIVATE if step.name == "alarm" else rpc.AlarmRequest.DEACTIVATE
    client.change("alarm", rpc.AlarmRequest(action=action, memberID=1, alarm=rpc.AlarmType.Value(step.words[0])))


def _allow(client: Client, step: Command) -> None:
    name, key, end = step.words
    permission = authpb.Permission(permType=authpb.Permission.READWRITE, key=key.encode(), range_end=end.encode())
    client.change("auth_role_grant_permission", rpc.AuthRoleGrantPermissionRequest(name=name, perm=permission))


def _forbid(client: Client, step: Command) -> None:
    name, key, end = step.words
    revoke = rpc.AuthRoleRevokePermissionRequest(role=name, key=key.encode(), range_end=end.encode())
    client.change("auth_role_revoke_permission", revoke)


REQUEST_STEPS = {
    "alarm": _alarm,
    "disarm": _alarm,
    "user": lambda client, step: client.add_user(step.words[0]),
    "allow": _allow,
    "forbid": _forbid,
    "auth-on": lambda client, step: client.change("auth_enable", rpc.AuthEnableRequest()),
    "auth-off": lambda client, step: client.change("auth_disable", rpc.AuthDisableRequest()),
    "put": _put,
    "get": _get,
    "delete": _delete,
    "swap": _swap,
    "both": _both,
    "bulk-put": _bulk_put,
    "watch": _watch,
    "compact": lambda client, step: client.compact(int(step.words[0])),
    "grant": lambda client, step: client.grant(int(step.words[0]), int(step.words[1])),
    "keep": lambda client, step: client.keep(int(step.words[0])),
    "revoke": lambda client, step: client.revoke(int(step.words[0])),
}
