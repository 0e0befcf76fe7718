"""Check that the source cluster meets the requirements of ``pyetcd migrate start`` and ``pyetcd migrate cutover``."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import grpc
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.alarms import active_alarms
from pyetcd.remote_cluster.auth import AUTH, has_root_role, is_auth_enabled, read_auth_status
from pyetcd.remote_cluster.client import AUTH_ADVICE, ClusterClient, error_message, is_retryable, is_unimplemented
from pyetcd.remote_cluster.cluster_identity import ClusterIdentity
from pyetcd.remote_cluster.endpoint_check import NoIdentityCheck
from pyetcd.remote_cluster.endpoint_selection import ProbeResult, explain_unusable
from pyetcd.remote_cluster.kine import is_kine
from pyetcd.remote_cluster.leases import describe_leases, lease_ids
from pyetcd.remote_cluster.snapshot import SNAPSHOT
from pyetcd.remote_cluster.versions import parse_version

from .copy.range_copy import require_complete_listing
from .cutover.fences import ROOT
from .cutover.migration_lock import LOCK_PREFIX, lock_held_message
from .preflight_results import BLOCKER, OK, WARNING, Finding
from .source_membership import list_members
from .tls_comparison import TLSFlags, compare_tls, read_tls_flags
from .ui.formatting import format_size

RELIABLE_PROGRESS = (3, 5, 13)
OLDEST = (3, 4, 0)
SHORT_TTL = 10
MAX_LEASES = 200
ONCE_ADVICE = "To copy the source's data without a cutover, pass --once"


def check_members(source: ClusterClient, probes: dict[str, ProbeResult]) -> Iterator[Finding]:
    """Report each member's version and database size, or the reason why the member does not respond."""
    failed = {name: each for name, each in probes.items() if not isinstance(each, rpc.StatusResponse)}
    causes = explain_unusable(source, dict(failed))
    for name, probe in probes.items():
        if isinstance(probe, rpc.StatusResponse):
            yield Finding(f"member {name}", *_member(probe))
        else:
            problem = "does not respond" if is_retryable(probe) else "rejected the status request"
            yield Finding(f"member {name}", WARNING, f"{problem}: {causes[name]}")


def _member(status: rpc.StatusResponse) -> tuple[str, str]:
    version = parse_version(status.version)
    text = f"etcd {status.version}, {format_size(status.dbSize)}, revision {status.header.revision}"
    if is_kine(status):
        return OK, f"kine, {format_size(status.dbSize)}"
    if version is None:
        return WARNING, f"version {status.version!r} is not a known etcd version and has not been tested"
    if version < OLDEST:
        return BLOCKER, f"version {status.version!r} is not supported; upgrade the source to etcd 3.4 or later"
    if status.isLearner:
        return WARNING, f"{text}; this member is a learner, so the mirror does not replicate from it"
    if version < RELIABLE_PROGRESS:
        return WARNING, (
            f"{text}; with etcd versions before 3.5.13, the reported replication lag can be lower than the actual lag"
        )
    return OK, text


class _NoStateFile:
    """A stand-in for the state file. It saves nothing, because ``migrate plan`` must not write to disk."""

    def get(self, name: str, default: Any = None) -> Any:
        return default

    def save(self, **values: Any) -> None: ...


def check_one_cluster(source: ClusterClient) -> Iterator[Finding]:
    """Check that all endpoints belong to one cluster, as ``pyetcd migrate start`` does.

    Raises WrongCluster if a responding endpoint belongs to another cluster, or if its cluster cannot be identified.
    """
    advice = "All URLs in --from must belong to the same cluster"
    try:
        ClusterIdentity(
            source, _NoStateFile(), "cluster", lambda _: None, lambda: advice, source.endpoint
        ).adopt_or_verify()
    finally:
        source.identity = NoIdentityCheck()
    yield Finding("endpoints", OK, "all responding endpoints belong to one cluster")


def check_quorum(source: ClusterClient, *, once: bool, copy: str) -> Iterator[Finding]:
    if source.has_quorum:
        return
    text = f"the source has no leader, so {source.endpoint} may lack the latest writes"
    if copy == "range":
        yield Finding(
            "quorum",
            BLOCKER,
            f"{text}. To copy the data of a member that has no leader, pass '--copy snapshot' instead of '--copy "
            "range'",
        )
    elif once:
        yield Finding("quorum", WARNING, text)
    else:
        yield Finding(
            "quorum",
            BLOCKER,
            f"{text}. A cutover is not possible, because blocking writes to the source requires a leader. "
            f"{ONCE_ADVICE}",
        )


def check_copy(source: ClusterClient, copy: str) -> Iterator[Finding]:
    """Check whether the migration can use a snapshot for its initial copy of the source cluster's data.

    The function starts a Snapshot RPC and then cancels the RPC. The attempt shows whether the cluster supports
    snapshots and whether the user may request them. ``copy`` is the value of ``--copy``: "snapshot", "range" or "auto".
    """
    by_range = (
        "the initial copy uses range requests, which do not copy the revision history or the order of keys within "
        "transactions"
    )
    stream = source.server_stream(SNAPSHOT, rpc.SnapshotRequest(), source.endpoint)
    try:
        first = next(iter(map(rpc.SnapshotResponse.FromString, stream)))
    except grpc.RpcError as error:
        if not is_unimplemented(error):
            yield Finding(
                "base copy", BLOCKER, f"{source.endpoint} rejected the snapshot request: {error_message(error)}"
            )
        elif copy == "snapshot":
            yield Finding("base copy", BLOCKER, "the source does not support snapshots; remove --copy snapshot")
        else:
            require_complete_listing(source)
            yield Finding("base copy", WARNING, f"the source does not support snapshots, so {by_range}")
        return
    finally:
        stream.cancel()
    if copy == "range":
        yield Finding("base copy", WARNING, by_range)
    else:
        yield Finding(
            "base copy",
            OK,
            f"the initial copy uses a snapshot of about {format_size(len(first.blob) + first.remaining_bytes)}",
        )


def check_alarms(source: ClusterClient, *, once: bool) -> Iterator[Finding]:
    raised, status = active_alarms(source), source.status()
    if "CORRUPT" in raised:
        text = "the source has a CORRUPT alarm, so its members have different data; repair the source first"
        yield Finding("alarms", BLOCKER, text)
    elif not raised and not 0 < status.dbSizeQuota <= status.dbSize:
        yield Finding("alarms", OK, "none")
    elif once:
        yield Finding(
            "alarms",
            WARNING,
            "NOSPACE: the source is full, because its database has reached the storage quota. You can still copy the "
            "source. The new member does not inherit the source's NOSPACE alarm",
        )
    else:
        text = (
            "NOSPACE: the source is full, because its database has reached the storage quota. A cutover would fail, "
            "because the cutover must write a lock key to the source. Free some space or raise the source's quota, "
            f"and run 'etcdctl alarm disarm'. {ONCE_ADVICE}"
        )
        yield Finding("alarms", BLOCKER, text)


def check_auth(source: ClusterClient, fence: str) -> Iterator[Finding]:
    """Check the user's credentials, and check that a cutover can block writes to the source.

    ``fence`` is the method of blocking writes that ``--fence`` selects, or "" if there will be no cutover.
    """
    if not source.has_quorum:  # The check of the snapshot has tested the credentials.
        return
    status = read_auth_status(source)
    enabled, user = status[0] if status else is_auth_enabled(source), source.access.user
    if not enabled:
        yield Finding("auth", OK, "disabled")
    elif not user:
        level = OK if not fence and has_root_role(source) else BLOCKER
        yield Finding(
            "auth", level, "authentication is enabled" if level == OK else f"authentication is enabled; {AUTH_ADVICE}"
        )
    elif has_root_role(source):
        yield Finding("auth", OK, f"authentication is enabled, and the user {user} has the root role")
    else:
        yield Finding(
            "auth",
            BLOCKER,
            f"authentication is enabled, and the user {user} needs the root role to run a migration. Grant the role, "
            "or pass another user with --user",
        )
    if enabled and status is None:
        text = (
            "the source does not report changes to users and roles, so such changes are not replicated "
            "automatically. Run 'pyetcd migrate verify' before the cutover. Besides verifying the data, that "
            "command copies the current users and roles"
        )
        yield Finding("auth", WARNING, text)
    if fence == "auth" and (problem := _auth_fence_problem(source, enabled, status[1] if status else 0)):
        advice = "Pass a different --fence value, such as --fence nospace, to 'plan' and 'cutover'"
        yield Finding(
            "fence", BLOCKER, f"cannot block writes to the source with '--fence auth', because {problem}. {advice}"
        )


def _auth_fence_problem(source: ClusterClient, enabled: bool | None, auth_revision: int) -> str:
    if enabled is None:
        return "the source does not support authentication"
    if enabled or auth_revision == 1:  # A cluster at auth revision 1 has never had a user.
        return ""
    users = source.call(AUTH + "UserList", rpc.AuthUserListRequest(), rpc.AuthUserListResponse.FromString).users
    return (
        (
            "the source already has a root user. When authentication is disabled, the cutover must create its own "
            "root user"
        )
        if ROOT in users
        else ""
    )


def check_migration_lock(source: ClusterClient) -> Iterator[Finding]:
    key = LOCK_PREFIX + b"%x" % source.status().header.cluster_id
    for claim in source.range(rpc.RangeRequest(key=key)).kvs:
        yield Finding("migration lock", BLOCKER, lock_held_message(claim))


def check_leases(source: ClusterClient) -> Iterator[Finding]:
    ids = lease_ids(source)
    sample = describe_leases(source, ids[:MAX_LEASES]) if source.has_quorum else []
    shortest = min((each.grantedTTL for each in sample), default=0)
    text = f"{len(ids)} active" + (f"; the shortest TTL is {shortest} s" if shortest else "")
    if 0 < shortest < SHORT_TTL:
        text += ", so clients must reconnect to the new member within that time after the cutover"
    yield Finding("leases", WARNING if 0 < shortest < SHORT_TTL else OK, text)


def check_tls(source: ClusterClient, new: TLSFlags) -> Iterator[Finding]:
    """Compare the TLS settings of the source with ``new``, the settings of the new member."""
    return compare_tls(read_source_tls(source), new)


def read_source_tls(source: ClusterClient) -> dict[str, str]:
    peer_urls = [] if source.is_kine else [url for each in list_members(source) for url in each.peerURLs]
    return read_tls_flags(source.url, peer_urls, source.access)
