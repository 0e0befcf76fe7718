"""Random requests of every kind. Their revisions, leases and conditions come from the model's current state."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import replace
from random import Random

from pyetcd.pb import auth_pb2 as authpb
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.state.auth.store import ROOT
from tests.model import ABSENT, Compare, DeleteRange, Model, Op, Put, Range, Txn
from tests.simulation.client import Call, Client, Hash, Read, StreamedRead
from tests.simulation.watcher import WATCH_OPTIONS, WatchAttempt, Watcher

FEW_KEYS = (b"a", b"b", b"c", b"d")
MANY_KEYS = tuple(b"k%02d" % number for number in range(16))
INTERVALS = ((b"a", b"c"), (b"b", b"k04"), (b"k", b"l"), (b"k03", b"k12"), (b"a", b"z"))
WATCHERS_PER_CLIENT = 3


class Workload:
    """Each public method sends one kind of request. ``numbers`` provides unique values and lease IDs."""

    def __init__(self, random: Random, model: Model, numbers: Iterator[int]) -> None:
        self._random = random
        self._model = model
        self._numbers = numbers

    def put(self, client: Client) -> None:
        self._as_any_user(client).ask(self._put(self._key()))

    def big_value(self, client: Client) -> None:
        """Put a value that spans several disk sectors."""
        client.ask(Put(self._key(), self._value().ljust(self._random.choice((700, 3000)), b".")))

    def delete(self, client: Client) -> None:
        self._as_any_user(client).ask(DeleteRange(*self._interval(0.3), prev_kv=self._chance(0.5)))

    def swap(self, client: Client) -> None:
        """Send the compare-and-put transaction of Kubernetes, which has a fast path."""
        key = self._key()
        condition = Compare(key, target=2, operand=self._model.states[self._model.revision].get(key, ABSENT).mod)
        self._as_any_user(client).ask(Txn((condition,), (Put(key, self._value(), self._lease()),), (Range(key),)))

    def txn(self, client: Client) -> None:
        self._as_any_user(client).ask(self._txn(self._random.sample(FEW_KEYS + MANY_KEYS, 12), 2))

    def history_txn(self, client: Client) -> None:
        """Overwrite a key, and then send a transaction that writes and reads the key's old value from the database."""
        revision = self._model.revision
        key = self._random.choice(sorted(self._model.states[revision]) or FEW_KEYS)
        client.ask(Put(key, self._value()))
        ops = [Put(b"h", self._value()), Range(*self._random.choice(((key, b""), INTERVALS[-1])), revision=revision)]
        ops += [DeleteRange(b"k", b"l", prev_kv=True)] * self._chance(0.3)
        client.ask(Txn((), tuple(self._random.sample(ops, len(ops)))))

    def fill(self, client: Client) -> None:
        keys, lease = self._random.sample(MANY_KEYS, self._random.randint(6, 14)), self._lease()
        keys = sorted(keys) if self._chance(0.5) else keys
        client.ask(Txn((), tuple(Put(key, self._value(), lease) for key in keys)))

    def large(self, client: Client) -> None:
        """Create many keys and delete them. The deletion may be part of a transaction that is not idempotent."""
        self.fill(client)
        deletion = DeleteRange(*self._random.choice(INTERVALS[2:4]), prev_kv=self._chance(0.5))
        ops = [deletion, self._put(b"a"), self._range(), Put(b"b", self._value())]
        client.ask(deletion if self._chance(0.3) else Txn((), tuple(self._random.sample(ops, len(ops)))))

    def get(self, client: Client) -> None:
        self._as_any_user(client).ask(Range(self._key()))

    def read(self, client: Client) -> None:
        client, kind = self._as_any_user(client), self._random.random()
        if kind < 0.25:
            Read(client, Txn((self._compare(),), (self._range(), self._range()), (self._range(),)))
        elif kind < 0.45:
            StreamedRead(client, Range(*self._interval(1.0), revision=self._range().revision))
        else:
            Read(client, self._range(), serializable=kind < 0.6)

    def long_read(self, client: Client) -> None:
        """Read all keys without the leader. With small thresholds, the read lasts for many event loop iterations."""
        revision = max(0, client.node.store.revision - self._random.choice((0, 1, 5))) if client.node.is_up else 0
        Read(client, Range(b"a", b"z", revision=revision, order=self._random.choice((0, 2))), serializable=True)

    def compact(self, client: Client) -> None:
        revision = max(1, self._model.revision - self._random.choice((0, 0, 1, 3, 10)))
        client.change("compaction", rpc.CompactionRequest(revision=revision, physical=self._chance(0.2)))

    def hash(self, client: Client) -> None:
        """Ask for a hash. The revision is rounded, so that several members compute the same hash."""
        Hash(client, "hash_kv", rpc.HashKVRequest(revision=self._model.revision // 8 * 8))

    def lease(self, client: Client) -> None:
        leases, kind = sorted(self._model.leases), self._random.random()
        if not leases or kind < 0.4:
            id, keys = next(self._numbers), self._random.sample(MANY_KEYS, self._random.choice((1, 7)))
            attach = Txn((), tuple(Put(key, self._value(), id) for key in keys))
            client.grant(id, self._random.choice((2, 2, 4)), then=lambda: client.ask(attach))
        else:
            send = client.keep if kind < 0.7 else client.time_to_live if kind < 0.8 else client.revoke
            self._as_any_user(client)
            send(self._random.choice(leases))

    def many_leases(self, client: Client) -> None:
        """Renew several leases on one stream, or query them at once. One of the leases may be missing or revoked."""
        first, *others = ids = self._random.choices([*sorted(self._model.leases), 999], k=self._random.choice((3, 14)))
        if self._chance(0.2):
            client.revoke(first)
        if self._chance(0.6):
            stream = self._as_any_user(client).keep(first)
            for id in others:
                stream.renew(id)
            if self._chance(0.3):
                client.node.loop.later(self._random.choice((0.001, 0.05)), stream.cancel)
        else:
            for id in ids:
                client.time_to_live(id, keys=self._chance(0.5))

    def watch_group(self, client: Client) -> None:
        """Move all watchers back at once, so that one history scan serves different options, keys and revisions."""
        start = self._revision()
        while len(client.watchers) <= WATCHERS_PER_CLIENT:
            Watcher(client, DeleteRange(*self._interval(0.8)), start)
        for watcher in client.watchers[1:]:
            options = [name for name in WATCH_OPTIONS if self._chance(0.25 if name.startswith("no-") else 0.5)]
            client.node.loop.soon(watcher.reconnect, start + self._random.choice((0, 0, 2)), options)

    def watch(self, client: Client) -> None:
        """Start a watcher at a random revision, or move an existing watcher to that revision."""
        start = self._random.choice((0, self._model.revision + 3, *[self._revision()] * 4))
        if len(client.watchers) < WATCHERS_PER_CLIENT:
            options = [name for name in WATCH_OPTIONS if self._chance(0.1 if name.startswith("no-") else 0.4)]
            Watcher(client, DeleteRange(*self._interval(0.8)), start, options)
        else:
            client.node.loop.soon(self._random.choice(client.watchers[1:]).reconnect, start)

    def progress(self, client: Client) -> None:
        for watcher in client.watchers:
            client.node.loop.soon(watcher.request_progress)

    def slow_client(self, client: Client) -> None:
        client.stop_reading(self._random.choice((0.05, 0.3, 2)))

    def cancel(self, client: Client) -> None:
        if calls := [call for call in client.calls if call.field != "watch"]:
            client.node.loop.soon(self._random.choice(calls).cancel)

    def alarm(self, client: Client) -> None:
        """Disarm an alarm if there is one, so that most writes succeed. Otherwise, raise an alarm."""
        active, actions = sorted(client.history.rejections.alarms), rpc.AlarmRequest
        for id, kind in active or [(1, self._random.choice((rpc.NOSPACE, rpc.CORRUPT)))] * self._chance(0.3):
            action = actions.DEACTIVATE if active else actions.ACTIVATE
            client.change("alarm", rpc.AlarmRequest(action=action, memberID=id, alarm=kind))

    def auth(self, client: Client) -> None:
        """Change the access of the user ``u``. Anything that an earlier change removed is restored first."""
        auth, (key, end) = client.history.rejections.users.auth, self._random.choice(INTERVALS)
        permission = authpb.Permission(permType=self._random.choice((0, 1, 2, 2)), key=key, range_end=end)
        changes = [("auth_role_grant_permission", rpc.AuthRoleGrantPermissionRequest(name="u", perm=permission))] * 4
        if "u" not in auth.roles or not auth.has_role("u", "u") or not auth.enabled:
            client.add_user("u")
            client.change("auth_enable", rpc.AuthEnableRequest())
        else:
            for each in [*auth.roles["u"].keyPermission] * 3:
                revoke = rpc.AuthRoleRevokePermissionRequest(role="u", key=each.key, range_end=each.range_end)
                changes.append(("auth_role_revoke_permission", revoke))
            changes += [
                ("auth_user_revoke_role", rpc.AuthUserRevokeRoleRequest(name="u", role="u")),
                ("auth_role_delete", rpc.AuthRoleDeleteRequest(role="u")),
                ("auth_user_delete", rpc.AuthUserDeleteRequest(name="u")),
                ("auth_disable", rpc.AuthDisableRequest()),
            ]
        client.user = "u" if self._chance(0.1) else ROOT
        client.change(*self._random.choice(changes))

    def access(self, client: Client) -> None:
        """Read and watch as the restricted user, which also fills the member's permission cache."""
        client.user = "u"
        Read(client, Range(self._key()), serializable=True)
        WatchAttempt(client, *self._interval(0.5))

    def login(self, client: Client) -> None:
        """Create or revoke the tokens of the user ``p``. audit.py checks that no member keeps a revoked token."""
        if "p" not in client.history.rejections.users.auth.users:
            Call(client, "auth_user_add", rpc.AuthUserAddRequest(name="p", password="p"))
        elif self._chance(0.6):
            Call(client, "authenticate", rpc.AuthenticateRequest(name="p", password="p"))
        elif self._chance(0.7):
            Call(client, "auth_user_change_password", rpc.AuthUserChangePasswordRequest(name="p", password="p"))
        else:
            client.change("auth_user_delete", rpc.AuthUserDeleteRequest(name="p"))

    # -- parts of requests ------------------------------------------------------------------------------------------

    def _chance(self, probability: float) -> bool:
        return self._random.random() < probability

    def _as_any_user(self, client: Client) -> Client:
        client.user = "u" if self._chance(0.35) else ROOT
        return client

    def _key(self) -> bytes:
        return self._random.choice(FEW_KEYS if self._chance(0.7) else MANY_KEYS)

    def _value(self) -> bytes:
        return b"%d" % next(self._numbers)

    def _interval(self, range_probability: float) -> tuple[bytes, bytes]:
        return self._random.choice(INTERVALS) if self._chance(range_probability) else (self._key(), b"")

    def _lease(self) -> int:
        """Return no lease, an existing lease, or rarely a lease that does not exist."""
        leases = sorted(self._model.leases)
        return self._random.choice(leases) if leases and self._chance(0.35) else 999 * self._chance(0.02)

    def _revision(self) -> int:
        """Return a recent revision, which is often at the boundary of the last compaction."""
        newest = self._model.revision
        oldest = max(self._model.compacted, newest - 25)
        return max(1, self._random.choice((oldest - 1, oldest, *[self._random.randint(oldest, newest)] * 4)))

    def _put(self, key: bytes) -> Put:
        if self._chance(0.05):
            return Put(key, lease=self._lease(), ignore_value=True)
        if self._chance(0.05):
            return Put(key, self._value(), ignore_lease=True)
        return Put(key, self._value(), self._lease(), prev_kv=self._chance(0.3))

    def _range(self) -> Range:
        read = Range(*self._interval(0.7), revision=self._revision() if self._chance(0.4) else 0)
        options = ({"limit": 3}, {"order": 2}, {"keys_only": True}, {"count_only": True}, {"min_mod": self._revision()})
        # These keys have unique values. The model does not order ties as Go does.
        options += ({"key": b"a", "end": b"i", "target": 4, "order": self._random.choice((1, 2))},)
        return replace(read, **self._random.choice(options)) if self._chance(0.4) else read

    def _compare(self) -> Compare:
        (key, end), target = self._interval(0.3), self._random.randrange(5)
        now = self._model.states[self._model.revision].get(key, ABSENT)
        operand = (now.version, now.create, now.mod, now.value, now.lease)[target]
        return Compare(key, end, target, self._random.choice((0, 0, 1, 2, 3)), operand)

    def _txn(self, keys: list[bytes], depth: int) -> Txn:
        """Return a transaction that writes. Each write uses up one of ``keys``, because duplicates are invalid."""
        first = self._put(keys.pop())
        success, failure = ([self._op(keys, depth) for _ in range(self._random.randint(0, 3))] for _ in range(2))
        return Txn(tuple(self._compare() for _ in range(self._random.randint(0, 2))), (first, *success), (*failure,))

    def _op(self, keys: list[bytes], depth: int) -> Op:
        kinds: list[Callable[[], Op]] = [self._range]
        if keys:
            kinds += [lambda: self._put(keys.pop()), lambda: DeleteRange(keys.pop(), prev_kv=self._chance(0.5))]
        return self._txn(keys, depth - 1) if keys and depth and self._chance(0.15) else self._random.choice(kinds)()
