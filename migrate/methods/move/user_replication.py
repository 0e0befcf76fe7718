"""Replicate the users, roles and passwords of a move's primary to the standby, without opening the standby's fence.

Only a snapshot has the password hashes, so one is downloaded after the primary's auth revision has changed. The
requests for the standby are saved together with the new record of its fence. Any process that removes that fence
sends them first, so a crash leaves no change half done.
"""

import time
from base64 import b64decode
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from hashlib import sha256
from threading import Lock
from typing import Any

import bcrypt
from pyetcd.base.durable_files import write_atomically
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.auth import AUTH, NO_USERS, AuthPoller, AuthStatus, auth_status
from pyetcd.remote_cluster.client import ClusterClient
from pyetcd.remote_cluster.errors import ClusterUnavailable, WrongCluster
from pyetcd.remote_cluster.recent_errors import EXPECTED_ERRORS, describe_error
from pyetcd.remote_cluster.snapshot import DownloadInterrupted

from ...compare.clusters import AuthState
from ...compare.users import can_replicate_users, users_and_roles
from ...errors import MigrateError
from ...fencing.accounts import (
    NO_PASSWORD,
    SECRET,
    behind_fence,
    follow,
    from_snapshot,
    merge_duplicates,
    plan_requests,
    with_secret,
)
from ...fencing.auth_requests import encode
from ...fencing.fenced_users import with_own_passwords, without_fence
from ...fencing.fences import PASSWORD_FILE, ROOT, common_name, own_user
from ...fencing.root_logins import new_secret
from ...state.states import Accounts, State
from ...switch.health import is_unavailable
from .link import Link, LinkedCluster

REST_RATIO = 4  # After a download, the primary gets this many times as long without one.
EMERGENCY_SECONDS = 10.0  # A rollback may end an emergency, so it does not wait for a large snapshot.
type Check = Callable[[], object]


class Superseded(MigrateError):
    """A switch has ended a download in the background."""


def known(side: LinkedCluster) -> Accounts | None:
    """Return the accounts that a cluster had at the last replication, apart from its fence."""
    accounts: Accounts | None = side.fence.state_file.get("accounts")
    return accounts


def digests(accounts: Accounts) -> dict[str, str]:
    hashes = {name: b"" if each == NO_PASSWORD else b64decode(each) for name, each in accounts["passwords"].items()}
    return {name: sha256(each).hexdigest()[:16] for name, each in hashes.items()}


def _fence(side: LinkedCluster) -> dict[str, Any]:
    record: dict[str, Any] = side.fence.state_file.get("fence", {})
    return record if record.get("kind") == "auth" else {}


def _is_unchanged(side: LinkedCluster, status: AuthStatus) -> bool:
    """Return whether only a fence has changed the accounts since the last replication."""
    if (last := known(side)) is None or not status[1]:
        return False
    if fence := _fence(side):
        return status[1] == last["revision"] or fence.get("revisions") == [last["revision"], status[1]]
    return status == (last["enabled"], last["revision"])


def _read_without_passwords(cluster: ClusterClient, status: AuthStatus, last: Accounts | None) -> Accounts:
    """Read the accounts through the Auth API, and take the passwords from ``last``."""
    accounts = Accounts(enabled=status[0], revision=status[1], users={}, roles={}, passwords={})
    if status != NO_USERS:  # Each request adds an entry to the Raft log.
        found = users_and_roles(cluster)
        names = cluster.call(AUTH + "RoleList", rpc.AuthRoleListRequest(), rpc.AuthRoleListResponse.FromString).roles
        accounts["users"] = found["users"]
        accounts["roles"] = merge_duplicates(found["roles"] | ({ROOT: []} if ROOT in names else {}))
    if last is not None:
        accounts["passwords"] = {name: each for name, each in last["passwords"].items() if name in accounts["users"]}
    return accounts


class UserReplication:
    def __init__(self, link: Link) -> None:
        self._link = link
        self._pollers = {side.name: AuthPoller(side.client) for side in (link.source, link.target)}
        self._polled: object = None
        self._downloading = Lock()
        self._downloaded: tuple[LinkedCluster, Accounts] | None = None
        self._rests_until = 0.0
        self._is_superseded = False
        for side, other in ((link.source, link.target), (link.target, link.source)):
            side.client.other_password = self._shared_password(side, other)

    @staticmethod
    def _shared_password(side: LinkedCluster, other: LinkedCluster) -> Callable[[], str]:
        def password() -> str:
            """A cluster gets the other's password only if it has the hash of that password already."""
            name, ours, theirs = side.client.access.user, known(side), known(other)
            is_shared = ours and theirs and ours["passwords"].get(name, "") == theirs["passwords"].get(name)
            given = other.client.given_access
            return given.current_password() if is_shared and given.user == name else ""

        return password

    def is_possible(self) -> bool:
        link = self._link
        return can_replicate_users(link.options.prefix, link.source.client, link.standby.client)

    # -- in the background -------------------------------------------------------------------------------------------

    def poll(self) -> None:
        link = self._link
        primary, standby = link.primary, link.standby
        problems = primary.problems + standby.problems
        if not can_replicate_users(link.options.prefix, link.source.client) or is_unavailable(problems):
            return
        try:
            polled = primary.name, *(self._pollers[each.name].status() for each in (primary, standby))
            if polled != self._polled and (not self.is_possible() or self._replicate_in_background(primary)):
                self._polled = polled
        except DownloadInterrupted:
            raise
        except (ClusterUnavailable, WrongCluster, Superseded):  # The replication of keys reports such failures.
            return

    def _replicate_in_background(self, primary: LinkedCluster) -> bool:
        """Download without the mutex, so that no rollback has to wait. Return whether the standby is up to date."""
        link, status = self._link, self._status(primary)

        def can_follow() -> bool:
            is_open = primary.fence.state_file.get("fence") is None
            return is_open and link.primary is primary and link.state_file.state not in (State.CUTTING_OVER, State.DONE)

        def check() -> None:
            link.lock.raise_if_shutting_down()
            if self._is_superseded or not can_follow():
                raise Superseded("a switch has begun")

        with link.lock.mutex:  # A running switch changes the accounts of both clusters.
            self._is_superseded, last = False, known(primary)
            check()
        if not _is_unchanged(primary, status) and time.monotonic() < self._rests_until:
            return False
        now = self._read(primary, self._status(primary), check)
        with link.lock.mutex:
            if known(primary) is not last or not can_follow():
                return False
            self._apply(now, link.lock.raise_if_shutting_down)
        return True

    # -- for a command -----------------------------------------------------------------------------------------------

    def replicate(self, check: Check) -> None:
        """Give the standby the current accounts of the primary. ``check`` can raise an exception to end a download."""
        link = self._link
        with link.lock.mutex:
            if _fence(link.primary):  # Its changes must not be replicated.
                link.primary.fence.remove_unless_needed()
            self._apply(self._read(link.primary, self._status(link.primary), check), check)

    def replicate_in_emergency(self, check: Check) -> list[str]:
        """Replicate as much as a short time allows, and return warnings instead of failing."""
        link, deadline = self._link, time.monotonic() + EMERGENCY_SECONDS

        def check_deadline() -> None:
            check()
            if time.monotonic() > deadline:
                raise MigrateError(f"the download of a snapshot took more than {EMERGENCY_SECONDS:g} s")

        try:
            self.replicate(check_deadline)
        except EXPECTED_ERRORS as error:
            check()
            self._is_superseded, missing = True, "users, roles and passwords"
            with suppress(*EXPECTED_ERRORS), link.lock.mutex:  # Revoked access must stay revoked.
                now = _read_without_passwords(link.primary.client, self._status(link.primary), known(link.primary))
                self._apply({**now, "revision": 0}, check_deadline)
                missing = "passwords"
            return [
                f"The {link.standby.name} may lack the latest changes to {missing}: {describe_error(error)}. Repeat "
                "any such change there"
            ]
        return []

    def has_missed_changes(self) -> bool:
        """Return whether the accounts of the primary have changed since the last replication."""
        status = auth_status(self._link.primary.client)
        return bool(status and status[1]) and not _is_unchanged(self._link.primary, status or NO_USERS)

    def states(self) -> list[AuthState]:
        """Return what the source and the target have without their fences. Call ``replicate`` first."""
        found = (each for each in map(known, (self._link.source, self._link.target)) if each is not None)
        return [
            (
                (each["enabled"], each["revision"]),
                {"users": each["users"], "roles": {name: own for name, own in each["roles"].items() if name != ROOT}},
            )
            for each in found
        ]

    def describe_lost_login(self) -> str:
        """Return why the migration could not log in to the standby after the removal of its fence, or ""."""
        standby = self._link.standby
        client, accounts = standby.client, known(standby)
        if accounts is None or not accounts["enabled"] or client.access.user not in _fence(standby).get("hashes", ()):
            return ""
        hashed = b64decode(_fence(standby)["hashes"][client.access.user])
        for password in (client.access.current_password(), client.other_password()):
            with suppress(ValueError):  # The password was cleared.
                if bcrypt.checkpw(password.encode()[:72], hashed):
                    return ""
        return (
            f"the password of the user {client.access.user!r} has changed, so the move could not log in to the "
            f"{standby.name} afterward. Restart the move with the new password in --to-user or --to-password-file"
        )

    # -- reading and writing -----------------------------------------------------------------------------------------

    def _status(self, side: LinkedCluster) -> AuthStatus:
        return self._pollers[side.name].status(fresh=True) or auth_status(side.client) or NO_USERS

    def _read(self, primary: LinkedCluster, status: AuthStatus, check: Check) -> Accounts:
        if _is_unchanged(primary, status) and (last := known(primary)):
            return last
        request, decode = rpc.AuthUserListRequest(), rpc.AuthUserListResponse.FromString
        if status == NO_USERS or not primary.client.call(AUTH + "UserList", request, decode).users:
            return _read_without_passwords(primary.client, status, None)
        with self._one_download(check):
            side, found = self._downloaded or (None, None)
            if side is not primary or found is None or (found["enabled"], found["revision"]) != status:
                began = time.monotonic()
                try:
                    found = from_snapshot(self._link.download_auth(primary, check))
                finally:
                    self._rests_until = time.monotonic() + REST_RATIO * (time.monotonic() - began)
                self._downloaded = primary, found
            return found

    @contextmanager
    def _one_download(self, check: Check) -> Iterator[None]:
        while not self._downloading.acquire(timeout=0.05):
            check()
        try:
            yield
        finally:
            self._downloading.release()

    def _apply(self, now: Accounts, check: Check) -> None:
        link = self._link
        primary, standby = link.primary, link.standby
        standby.fence.send_user_changes()
        status, fence = self._status(standby), _fence(standby)
        before, last = known(primary), known(standby)
        if before == now and last is not None and status == (last["enabled"] or bool(fence), last["revision"]):
            return
        current = _read_without_passwords(standby.client, status, last)
        if last is None and current["users"]:
            with self._one_download(check):
                auth = with_own_passwords(link.download_auth(standby, check), standby.client, fence)
            current["passwords"] = from_snapshot(auth)["passwords"]
        (is_enabled, _), contents = without_fence((status, dict(current)), fence)
        found: Accounts = {**current, "users": contents["users"], "roles": merge_duplicates(contents["roles"])}
        found["enabled"] = last["enabled"] if fence and last else is_enabled
        if fence and last:  # The fence needs these users, whether or not the primary has them.
            for name in with_secret(fence):
                found["users"].pop(name, None)
                found["users"] |= {name: last["users"][name]} if name in last["users"] else {}
        wanted = follow(before or self._first_baseline(now, found), now, last or found, found)
        if last is not None and not _is_unchanged(standby, status):  # Someone may have changed a password there.
            current["passwords"] = {name: each for name, each in current["passwords"].items() if each == NO_PASSWORD}
        else:
            current["passwords"] = current["passwords"] | dict.fromkeys(with_secret(fence), SECRET)
            if "operator" in fence:
                current["passwords"][fence["operator"]] = fence["hashes"].get(standby.client.access.user, "")
        self._install(now, current, wanted)

    def _install(self, now: Accounts, current: Accounts, wanted: Accounts) -> None:
        link = self._link
        standby, fence = link.standby, _fence(link.standby)
        client, state_file = standby.client, standby.fence.state_file
        own, has_login = self._own_user(current, wanted)
        if wanted["enabled"]:  # The migration must not lock itself out.
            wanted["users"][own] = sorted({*wanted["users"].get(own, ()), ROOT})
        secret = fence.get("password") or fence.get("secret") or new_secret()
        live, record = behind_fence(wanted, fence, own, secret, has_login=has_login) if fence else (wanted, {})
        requests = list(plan_requests(current, live, own, secret))
        if "secret" in record and not with_secret(fence):
            write_atomically(state_file.state_dir / PASSWORD_FILE, secret)
            client.prefer_password(secret)
        if "password" in fence and "password" not in record:  # Until the requests are sent, only root can log in.
            record = {**fence, "next": record}
        elif not fence and has_login and not client.access.user:
            client.log_in_as(own, link.primary.client.access.current_password())
        entries = {"accounts": wanted, "user_changes": encode(requests) or None, **({"fence": record} if fence else {})}
        link.save_entries(primary={"accounts": now}, standby=entries)
        revision = current["revision"] + standby.fence.send_user_changes()
        state_file.save(accounts={**wanted, "revision": revision})  # Any other change makes the revision differ.
        if requests:
            link.errors.log.info(f"mirror: replicated users and roles to the {standby.name}", requests=len(requests))

    def _own_user(self, current: Accounts, wanted: Accounts) -> tuple[str, bool]:
        """Return the user as whom the migration works in the standby, and whether that user needs a password."""
        standby, other = self._link.standby, self._link.primary.client
        client, is_temporary = standby.client, "password" in _fence(standby)
        if current["enabled"] and not (is_temporary and wanted["enabled"]):
            return own_user(client), bool(client.access.user)
        if not wanted["enabled"]:
            return ROOT, False
        for name in (client.given_access.user, other.access.user):
            if ROOT in wanted["users"].get(name, ()):
                return name, True
        if ROOT in wanted["users"].get(name := common_name(client.access.certificate), ()):
            return name, False
        raise MigrateError(
            f"cannot enable authentication in the {standby.name}, because the move has no login for it. Restart the "
            f"move with --{client.access.option_prefix}user and a user that has the root role"
        )

    def _first_baseline(self, now: Accounts, found: Accounts) -> Accounts:
        """Return the accounts of the primary that need no replication to a standby that was not seeded from it.

        The administrator has given the migration the standby's own password, so root and that user keep theirs.
        """
        link = self._link
        if link.options.accept_auth_differences or now["enabled"] != found["enabled"]:
            return now
        compared = link.state_file.get("passwords", {})  # An earlier version has started the move.
        earlier, current = compared.get(link.primary.name, {}).get("users", {}), digests(now)
        changed = {name for name, each in earlier.items() if each != current.get(name)}
        changed |= {name for name, side in compared.get("one_sided", {}).items() if side == link.primary.name}
        kept = {ROOT, link.standby.client.access.user} & now["passwords"].keys() - changed
        deleted: dict[str, list[str]] = {name: [] for name in earlier if name not in now["users"]}
        return {**now, "users": deleted, "roles": {}, "passwords": {name: now["passwords"][name] for name in kept}}
