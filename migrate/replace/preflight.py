"""Preflight checks of the cluster and the machines before a replacement. Each blocker says how to fix it."""

from __future__ import annotations

import socket
from collections.abc import Collection, Iterator, Sequence
from pathlib import Path
from urllib.parse import urlsplit

import grpc
from pyetcd.remote_cluster.auth import auth_status
from pyetcd.remote_cluster.client import LOGIN_ADVICE, details

from ..errors import MigrateError
from ..plan import BLOCKER, DEFAULT_QUOTA, OK, WARNING, Finding, free_space, is_root, parse_version, raised_alarms
from ..ui.formatting import size
from .cluster_view import ClusterView, Exchange, MemberAddress, MemberView
from .command_line import oldest_release
from .launch import is_here
from .member_http import clock_offset
from .member_pairs import host_of
from .membership import Membership

OLDEST = (3, 5, 0)
NEWEST = (3, 8, 0)
FORGETS_REMOVED = (3, 5, 26)
COPIES = 3  # disk space as a multiple of the data size: the received snapshot, the database and the WAL
CLOCK_WARNING, CLOCK_REFUSAL = 2.0, 60.0
"""Clock skew limits in seconds. etcd warns from one second, and larger skews affect tokens and certificates."""
DOUBTS_REMOVALS = "3.6"
RETURNED = (
    "was removed long ago, and 3.6 lists it again from an old record. Do not remove it: every official member of 3.6 "
    "would end, and never start again. etcdctl downgrade enable 3.5, then run 3.5.26 or later on each: it mends the "
    "record, and members of 3.5 can be replaced as well"
)


def findings_of(
    membership: Membership, view: ClusterView, exchanges: Sequence[Exchange], folder: Path
) -> list[Finding]:
    """Check the cluster, and then the addresses of the new members."""
    found = [*_members(membership, view, exchanges), *versions_of(view), *_login(membership), *_quota(view)]
    if all(each.what != "auth" or each.level == OK for each in found):  # otherwise the request would be denied
        found += _alarms(membership)
    found += _clocks(membership, view)
    coming = [each.joins for each in exchanges if each.newcomer(view) is None]
    for place in coming:
        found += _place(membership, view, place)
    return found + list(_disk(view, coming, folder))


def _members(membership: Membership, view: ClusterView, exchanges: Sequence[Exchange]) -> Iterator[Finding]:
    """Check the members, except those that this replacement has partly added."""
    known = {new.id for each in exchanges if (new := each.newcomer(view)) and not each.stays}
    known |= {each.leaver for each in exchanges if each.stays}
    silent = any(not each.answers for each in view.members)
    there = membership.raft_members(view) if silent else frozenset()
    for each in view.members:
        if each.id not in known:
            yield _member(view, each, there)


def _member(view: ClusterView, member: MemberView, there: Collection[int]) -> Finding:
    """Check one member. ``there`` has the IDs of the members that take part in Raft, if they are known."""
    level, id = BLOCKER, f"{member.id:x}"
    if not member.answers and there and member.id not in there and _has_release(view, DOUBTS_REMOVALS):
        text = RETURNED
    elif not member.name:
        text = f"was added and never started: start it, or etcdctl member remove {id}"
    elif not member.answers:
        where = ",".join(member.client_urls)
        text = f"does not answer at {where}: bring it back, make it reachable from here, or remove it ({id})"
        if not there and _has_release(view, DOUBTS_REMOVALS):
            text += f", unless it was removed before: members of {DOUBTS_REMOVALS} do not survive that"
    elif member.is_learner:
        text = f"is a learner, and etcd allows one at a time: promote it, or etcdctl member remove {id}"
    else:
        role = "leads, " if member.id == view.leader else ""
        level, text = OK, f"{role}etcd {member.version}, {size(member.size)}, at {member.client_urls[0]}"
    return Finding(f"member {member.shown}", level, text)


def _has_release(view: ClusterView, release: str) -> bool:
    return any(each.version.startswith(f"{release}.") for each in view.members)


def versions_of(view: ClusterView) -> Iterator[Finding]:
    """Check that the members' versions are compatible with the new members."""
    versions = {each.version for each in view.members if each.answers}
    for version in sorted(versions):
        numbers = parse_version(version)
        if numbers is None or not OLDEST <= numbers < NEWEST:
            yield Finding("versions", BLOCKER, f"{version} is none of 3.5 to 3.7: upgrade the cluster first")
        elif numbers < FORGETS_REMOVED:
            text = f"{version} may have kept members that were removed long ago, and newer ones would list them again"
            yield Finding("versions", WARNING, f"{text}: upgrade to 3.5.26 or later first, which mends that")
    releases = {version.rpartition(".")[0] for version in versions}
    if len(releases) > 1:
        text = f"{', '.join(sorted(releases))} side by side: finish the upgrade or downgrade that is under way first"
        yield Finding("versions", BLOCKER, text)
    elif releases:
        yield Finding("versions", OK, f"the new members will say they are {oldest_release(view.members)}, too")


def _alarms(membership: Membership) -> Iterator[Finding]:
    raised = raised_alarms(membership.client)
    if "CORRUPT" in raised:
        text = "CORRUPT is raised: find the member that differs, replace it, then etcdctl alarm disarm"
        yield Finding("alarms", BLOCKER, text)
    if "NOSPACE" in raised:
        text = "NOSPACE is raised: compact, etcdctl defrag each member, then etcdctl alarm disarm"
        yield Finding("alarms", BLOCKER, text)
    if not raised:
        yield Finding("alarms", OK, "none")


def _login(membership: Membership) -> Iterator[Finding]:
    """Check that the user has the ``root`` role, which membership changes require."""
    status, user = auth_status(membership.client), membership.access.user
    if status is None or not status[0]:
        yield Finding("auth", OK, "off")
        return
    if not user:
        yield Finding("auth", BLOCKER, f"on: {LOGIN_ADVICE}")
        return
    try:
        may = is_root(membership.client)
    except (grpc.RpcError, MigrateError) as error:
        yield Finding("auth", BLOCKER, details(error) if isinstance(error, grpc.RpcError) else str(error))
        return
    if may:
        yield Finding("auth", OK, f"on, {user} is root; new members need the same --auth-token as the old ones")
    else:
        yield Finding("auth", BLOCKER, f"on, and {user} is not root: give --user of one that is")


def _quota(view: ClusterView) -> Iterator[Finding]:
    quota = max((each.quota for each in view.members), default=0) or DEFAULT_QUOTA
    largest = max((each.size for each in view.members), default=0)
    if largest > 0.95 * quota:
        text = f"{size(largest)} of {size(quota)} are used: compact and defragment, or raise --quota-backend-bytes"
        yield Finding("quota", BLOCKER, text)
    else:
        yield Finding("quota", OK, f"{size(largest)} of {size(quota)} are used")


def _clocks(membership: Membership, view: ClusterView) -> Iterator[Finding]:
    """Compare the members' clocks with this machine's."""
    asked = {each.shown: clock_offset(each.client_urls[0], membership.access) for each in view.members if each.answers}
    known = {name: offset for name, offset in asked.items() if offset is not None}
    if not known:
        yield Finding("clocks", WARNING, "no member says what time it has: see to it that all machines have the same")
        return
    name, worst = max(known.items(), key=lambda each: abs(each[1]))
    level = BLOCKER if abs(worst) > CLOCK_REFUSAL else WARNING if abs(worst) > CLOCK_WARNING else OK
    advice = ": set the clocks, by NTP for example" if level != OK else ""
    yield Finding("clocks", level, f"{name} is {abs(worst):.0f} s off this machine's{advice}" if advice else "agree")


# -- new members ------------------------------------------------------------------------------------------------------


def _place(membership: Membership, view: ClusterView, place: MemberAddress) -> Iterator[Finding]:
    what = f"new member {place.name}"
    if any(each.name == place.name for each in view.members):
        yield Finding(what, BLOCKER, "there is a member of this name: choose another one")
        return
    taken = {url for each in view.members for url in each.client_urls}
    if taken & set(place.client_urls):
        yield Finding(what, BLOCKER, f"{place.client_urls[0]} is the client URL of another member: choose another port")
        return
    if not is_here(host_of(place)):
        yield Finding(
            what, OK, f"on {host_of(place)}: started there by --run, or by you, with a command that is printed"
        )
        return
    busy = [url for url in place.client_urls if _is_busy(url) and not membership.serves(view, url)]
    busy += filter(_is_busy, place.peer_urls)
    if busy:
        yield Finding(what, BLOCKER, f"something listens at {busy[0]}: end it, or choose another port")
    else:
        yield Finding(what, OK, f"on this machine, clients at {place.client_urls[0]}")


def _is_busy(url: str) -> bool:
    parts = urlsplit(url)
    try:
        with socket.create_connection((parts.hostname, parts.port), timeout=1):
            return True
    except OSError:
        return False


def _disk(view: ClusterView, coming: Sequence[MemberAddress], folder: Path) -> Iterator[Finding]:
    """Check the free space for the members that start on this machine. Other machines cannot be checked."""
    here = sum(is_here(host_of(place)) for place in coming)
    needed = COPIES * max((each.size for each in view.members), default=0)
    if here:
        existing, free = free_space(folder.absolute())
        text = f"{size(free)} free in {existing}, {size(here * needed)} are needed"
        enough = free > here * needed
        yield Finding("disk", OK if enough else BLOCKER, text + ("" if enough else ": give another --data-dir"))
    if here < len(coming):
        yield Finding("disk", WARNING, f"see to it that {size(needed)} are free on each other machine")
