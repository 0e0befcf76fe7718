"""Check the cluster and the machines before a rolling member replacement.

If a problem prevents the replacement, the result of the check says how to fix that problem.
"""

from __future__ import annotations

import socket
from collections.abc import Collection, Iterator, Sequence
from pathlib import Path
from urllib.parse import urlsplit

import grpc
from pyetcd.remote_cluster.alarms import active_alarms
from pyetcd.remote_cluster.auth import has_root_role, is_auth_enabled
from pyetcd.remote_cluster.client import AUTH_ADVICE, error_message
from pyetcd.remote_cluster.versions import parse_version

from ..disk_and_port_checks import DEFAULT_QUOTA, free_space
from ..errors import MigrateError
from ..preflight_results import BLOCKER, OK, WARNING, Finding
from ..ui.formatting import format_size
from .launch import is_local_host
from .member_http_client import clock_offset
from .member_pairing import peer_host
from .membership import MembershipClient
from .membership_model import ClusterView, MemberAddress, MemberPair, MemberView
from .new_member_command_line import oldest_release

OLDEST = (3, 5, 0)
NEWEST = (3, 8, 0)
STALE_MEMBERS_FIXED = (3, 5, 26)
COPIES = 3  # disk space as a multiple of the data size: the received snapshot, the database and the WAL
CLOCK_WARNING, CLOCK_BLOCKER = 2.0, 60.0
"""Clock skew limits in seconds. etcd warns from one second, and larger skews affect tokens and certificates."""
LISTS_STALE_MEMBERS = "3.6"
STALE_MEMBER_ADVICE = (
    "was already removed, but etcd 3.6 still lists it because of a stale record. Do not remove it a second time, "
    "because every etcd 3.6 member would crash and fail to restart. To repair the record, downgrade the cluster: run "
    "'etcdctl downgrade enable 3.5', and restart each member with etcd 3.5.26 or a later 3.5 version. Those versions "
    "repair stale records. Then run 'pyetcd migrate replace start' on the downgraded cluster"
)


def run_preflight_checks(
    membership: MembershipClient, view: ClusterView, pairs: Sequence[MemberPair], folder: Path
) -> list[Finding]:
    """Check that a rolling replacement can start, and return the result of each check.

    The checks cover the cluster, the addresses of the new members, and the free disk space in ``folder``.
    """
    found = [
        *_check_members(membership, view, pairs),
        *check_versions(view),
        *_check_auth(membership),
        *_check_quota(view),
    ]
    if all(each.subject != "auth" or each.level == OK for each in found):  # otherwise the request would be denied
        found += _check_alarms(membership)
    found += _check_clocks(membership, view)
    joining = [each.joins for each in pairs if each.new_member(view) is None]
    for address in joining:
        found += _check_new_member(membership, view, address)
    return found + list(_check_disk(view, joining, folder))


def _check_members(membership: MembershipClient, view: ClusterView, pairs: Sequence[MemberPair]) -> Iterator[Finding]:
    """Check that each member is a running, reachable voter. New members that are still being added are skipped."""
    known = {new.id for each in pairs if (new := each.new_member(view)) and not each.stays}
    known |= {each.leaver for each in pairs if each.stays}
    unresponsive = any(not each.is_healthy for each in view.members)
    raft_ids = membership.raft_members(view) if unresponsive else frozenset()
    for each in view.members:
        if each.id not in known:
            yield _check_member(view, each, raft_ids)


def _check_member(view: ClusterView, member: MemberView, raft_ids: Collection[int]) -> Finding:
    """Check that ``member`` is a running, reachable voter, and return the result.

    ``raft_ids`` is the set of member IDs in the leader's Raft state. It is empty if the IDs are unknown.
    """
    level, id = BLOCKER, f"{member.id:x}"
    if not member.is_healthy and raft_ids and member.id not in raft_ids and _has_release(view, LISTS_STALE_MEMBERS):
        text = STALE_MEMBER_ADVICE
    elif not member.name:
        text = f"was added but never started; start it, or run 'etcdctl member remove {id}'"
    elif not member.is_healthy:
        where = ",".join(member.client_urls)
        text = (
            f"does not respond at {where}. Start the member, make its URL reachable from this machine, or remove the "
            f"member (ID {id})"
        )
        if not raft_ids and _has_release(view, LISTS_STALE_MEMBERS):
            text += f". If it was already removed once, do not remove it: etcd {LISTS_STALE_MEMBERS} would crash"
    elif member.is_learner:
        text = (
            "is a learner. Each new member must join as a learner, and etcd allows only one learner at a time. "
            f"Promote this member, or run 'etcdctl member remove {id}'"
        )
    else:
        role = "leader, " if member.id == view.leader else ""
        level, text = OK, f"{role}etcd {member.version}, {format_size(member.size)}, at {member.client_urls[0]}"
    return Finding(f"member {member.display_name}", level, text)


def _has_release(view: ClusterView, release: str) -> bool:
    return any(each.version.startswith(f"{release}.") for each in view.members)


def check_versions(view: ClusterView) -> Iterator[Finding]:
    """Check that the cluster's etcd version is compatible with the replacement members."""
    versions = {each.version for each in view.members if each.is_healthy}
    for version in sorted(versions):
        numbers = parse_version(version)
        if numbers is None or not OLDEST <= numbers < NEWEST:
            yield Finding(
                "versions", BLOCKER, f"version {version} is not supported; the cluster must run etcd 3.5, 3.6 or 3.7"
            )
        elif numbers < STALE_MEMBERS_FIXED:
            text = (
                f"etcd {version} can keep removed members in its database, so those members could reappear in the "
                "member list after an upgrade"
            )
            yield Finding(
                "versions",
                WARNING,
                f"{text}. To repair these records, upgrade to etcd 3.5.26 or later before you migrate",
            )
    releases = {version.rpartition(".")[0] for version in versions}
    if len(releases) > 1:
        text = f"the cluster has mixed versions ({', '.join(sorted(releases))}); finish the upgrade or downgrade first"
        yield Finding("versions", BLOCKER, text)
    elif releases:
        yield Finding(
            "versions",
            OK,
            f"the new members will emulate etcd {oldest_release(view.members)} to match the current members",
        )


def _check_alarms(membership: MembershipClient) -> Iterator[Finding]:
    raised = active_alarms(membership.client)
    if "CORRUPT" in raised:
        text = "the CORRUPT alarm is active; replace the corrupt member, and then run 'etcdctl alarm disarm'"
        yield Finding("alarms", BLOCKER, text)
    if "NOSPACE" in raised:
        text = (
            "the NOSPACE alarm is active; compact, run 'etcdctl defrag' on each member, and then run 'etcdctl alarm "
            "disarm'"
        )
        yield Finding("alarms", BLOCKER, text)
    if not raised:
        yield Finding("alarms", OK, "none")


def _check_auth(membership: MembershipClient) -> Iterator[Finding]:
    """Check that the user has the ``root`` role, which membership changes require."""
    user = membership.access.user
    if not is_auth_enabled(membership.client):
        yield Finding("auth", OK, "disabled")
        return
    if not user:
        yield Finding("auth", BLOCKER, f"authentication is enabled; {AUTH_ADVICE}")
        return
    try:
        has_root = has_root_role(membership.client)
    except (grpc.RpcError, MigrateError) as error:
        yield Finding("auth", BLOCKER, error_message(error) if isinstance(error, grpc.RpcError) else str(error))
        return
    if has_root:
        yield Finding(
            "auth",
            OK,
            f"authentication is enabled, and the user {user} has the root role. The new members need the same "
            "--auth-token as the old members",
        )
    else:
        yield Finding(
            "auth",
            BLOCKER,
            f"authentication is enabled, but the user {user} does not have the root role; {AUTH_ADVICE}",
        )


def _check_quota(view: ClusterView) -> Iterator[Finding]:
    quota = max((each.quota for each in view.members), default=0) or DEFAULT_QUOTA
    largest = max((each.size for each in view.members), default=0)
    if largest > 0.95 * quota:
        text = (
            f"a member's database uses {format_size(largest)}, and the storage quota is {format_size(quota)}; compact "
            "and defragment, or raise --quota-backend-bytes"
        )
        yield Finding("quota", BLOCKER, text)
    else:
        yield Finding("quota", OK, f"{format_size(largest)} of {format_size(quota)} used")


def _check_clocks(membership: MembershipClient, view: ClusterView) -> Iterator[Finding]:
    """Compare the clock of each member with the clock of this machine."""
    offsets = {
        each.display_name: clock_offset(each.client_urls[0], membership.access)
        for each in view.members
        if each.is_healthy
    }
    known = {name: offset for name, offset in offsets.items() if offset is not None}
    if not known:
        yield Finding(
            "clocks", WARNING, "no member reports its time; check that the clocks of all machines are synchronized"
        )
        return
    name, worst = max(known.items(), key=lambda each: abs(each[1]))
    level = BLOCKER if abs(worst) > CLOCK_BLOCKER else WARNING if abs(worst) > CLOCK_WARNING else OK
    advice = "; synchronize the clocks, for example with NTP" if level != OK else ""
    yield Finding(
        "clocks",
        level,
        f"the clock of {name} differs from this machine's clock by {abs(worst):.0f} s{advice}"
        if advice
        else "synchronized",
    )


# -- new members ------------------------------------------------------------------------------------------------------


def _check_new_member(membership: MembershipClient, view: ClusterView, address: MemberAddress) -> Iterator[Finding]:
    what = f"new member {address.name}"
    if any(each.name == address.name for each in view.members):
        yield Finding(what, BLOCKER, "a member with this name already exists; choose another name")
        return
    taken = {url for each in view.members for url in each.client_urls}
    if taken & set(address.client_urls):
        yield Finding(
            what, BLOCKER, f"another member already uses the client URL {address.client_urls[0]}; choose another port"
        )
        return
    if not is_local_host(peer_host(address)):
        yield Finding(
            what,
            OK,
            f"this member runs on another machine ({peer_host(address)}); pass --run to start the member "
            "automatically. "
            "Without --run, pyetcd prints the member's start command, and you must run that command on that machine",
        )
        return
    # A client URL is not a conflict if a current member listens on it. For example, a pyetcd member takes over the
    # client URL of the etcd member that it replaced. In a rollback, the pyetcd member releases that URL when the etcd
    # member rejoins.
    busy = [url for url in address.client_urls if _is_port_in_use(url) and not membership.is_member_url(view, url)]
    busy += filter(_is_port_in_use, address.peer_urls)
    if busy:
        yield Finding(what, BLOCKER, f"another process listens on {busy[0]}; stop that process, or choose another port")
    else:
        yield Finding(what, OK, f"this member will run on this machine and serve clients at {address.client_urls[0]}")


def _is_port_in_use(url: str) -> bool:
    parts = urlsplit(url)
    try:
        with socket.create_connection((parts.hostname, parts.port), timeout=1):
            return True
    except OSError:
        return False


def _check_disk(view: ClusterView, joining: Sequence[MemberAddress], folder: Path) -> Iterator[Finding]:
    """Check that this machine has enough free disk space for the new members that will run on it.

    Other machines cannot be checked, so the function only yields a warning for them.
    """
    local_count = sum(is_local_host(peer_host(address)) for address in joining)
    needed = COPIES * max((each.size for each in view.members), default=0)
    if local_count:
        existing, free = free_space(folder.absolute())
        text = f"{format_size(free)} free in {existing}, {format_size(local_count * needed)} required"
        enough = free > local_count * needed
        yield Finding(
            "disk",
            OK if enough else BLOCKER,
            text + ("" if enough else "; free some space, or choose another --data-dir"),
        )
    if local_count < len(joining):
        yield Finding("disk", WARNING, f"check that each remote machine has {format_size(needed)} of free disk space")
