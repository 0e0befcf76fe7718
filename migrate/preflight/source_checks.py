"""The preflight checks of the source cluster."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from typing import Any

import grpc
from pyetcd.command_line.plurals import pluralize
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster import versions
from pyetcd.remote_cluster.auth import accepts_password_hashes
from pyetcd.remote_cluster.client import AUTH_ADVICE, error_message, is_retryable, is_unimplemented
from pyetcd.remote_cluster.cluster_identity import ClusterIdentity
from pyetcd.remote_cluster.endpoint_check import NoIdentityCheck
from pyetcd.remote_cluster.endpoint_selection import explain_unusable
from pyetcd.remote_cluster.kine import is_kine
from pyetcd.remote_cluster.leases import describe_leases, lease_ids
from pyetcd.remote_cluster.snapshot import SNAPSHOT
from pyetcd.remote_cluster.versions import parse_version

from ..fencing.fences import ROOT, own_user
from ..fencing.migration_lock import COMPLETED_PREFIX, LOCK_PREFIX, lock_held_message
from ..formatting import format_size
from ..source.membership import address_of
from ..source.range_copy import require_complete_listing
from .context import ClientProxy, Context
from .detect_source_clients import fence_effect
from .facts import ClusterFacts
from .results import BLOCKER, OK, WARNING, Danger, Finding
from .target_checks import MoveContext
from .tls_comparison import compare_mirror_tls

DATA_FIXES = versions.CRASH_CONSISTENCY, versions.EVENTS_AFTER_COMPACTION, versions.FUTURE_WATCH
FENCE_FIXES = versions.NESTED_PERMISSIONS, versions.RENEWAL_PERMISSIONS, versions.HEALTH_WITH_AUTH
SHORT_TTL = 10
MAX_LEASES = 200
ONCE_ADVICE = "To copy the source's data without a cutover, pass --once"
KINE_WARNING = "kine cannot block writes, so stop the API server before the cutover. The cutover cannot be rolled back"
USE_PROXY = "Point every client at the proxy, and stop any backup before the cutover"
CLOCK = Finding(
    "clock",
    OK,
    "clocks do not need to be synchronized, because the migration copies each lease's remaining TTL, not its "
    "expiration time",
)


def check_members(context: Context) -> Iterator[Finding]:
    """Report each member's version and database size, or the reason why the member does not respond."""
    source, probes = context.source.client, context.source.probes
    failed = {name: each for name, each in probes.items() if not isinstance(each, rpc.StatusResponse)}
    causes = explain_unusable(source, dict(failed))
    explained: set[str] = set()
    for name, probe in probes.items():
        if isinstance(probe, rpc.StatusResponse):
            level, text = _member(probe)
            summary, _, notes = text.partition("; ")
            text = f"{summary}; see above" if notes and notes in explained else text
            yield Finding(f"member {name}", level, text, Danger.UNKNOWN if level == WARNING else Danger.HARMLESS)
            explained.add(notes)
        else:
            problem = "does not respond" if is_retryable(probe) else "rejected the status request"
            yield Finding(f"member {name}", WARNING, f"{problem}: {causes[name]}", Danger.HARMLESS)
    if context.source.problem:
        yield Finding("source", BLOCKER, context.source.problem)


def _member(status: rpc.StatusResponse) -> tuple[str, str]:
    version = parse_version(status.version)
    text = f"etcd {status.version}, {format_size(status.dbSize)}, revision {status.header.revision}"
    if is_kine(status):
        return OK, f"kine, {format_size(status.dbSize)}"
    if version is None:
        return WARNING, f"version {status.version!r} is not a known etcd version and has not been tested"
    if version < versions.OLDEST_SOURCE:
        return BLOCKER, f"version {status.version!r} is not supported; upgrade the source to etcd 3.4 or later"
    if status.isLearner:
        return WARNING, f"{text}; this member is a learner, so the migration does not replicate from it"
    notes = []
    if not versions.WATCH_PROGRESS.is_in(status.version):
        fixed = versions.WATCH_PROGRESS.first_release(status.version)
        notes.append(
            f"with etcd versions before {fixed}, the reported replication lag can be lower than the actual lag"
        )
    if defects := _defects(DATA_FIXES, status.version):
        notes.append(f"this release {defects}, so run 'pyetcd migrate verify' shortly before the cutover")
    return WARNING if notes else OK, "; ".join([text, *notes])


def _defects(fixes: Iterable[versions.Fix], version: str) -> str:
    missing = [each for each in fixes if not each.is_in(version)]
    return " and ".join(f"{each.defect} (fixed in {each.first_release(version)})" for each in missing)


class _NoStateFile:
    """A stand-in for the state file. It saves nothing, because ``migrate plan`` must not write to disk."""

    def get(self, name: str, default: Any = None) -> Any:
        return default

    def save(self, **values: Any) -> None: ...


def check_one_cluster(context: Context) -> Iterator[Finding]:
    """Check that all endpoints belong to one cluster, as ``pyetcd migrate start`` does.

    Raises WrongCluster if a responding endpoint belongs to another cluster, or if its cluster cannot be identified.
    """
    if sum(isinstance(each, rpc.StatusResponse) for each in context.source.probes.values()) < 2:
        return
    source = context.source.client
    advice = "All URLs in --from must belong to the same cluster"
    try:
        ClusterIdentity(
            source, _NoStateFile(), "cluster", lambda _: None, lambda: advice, source.endpoint
        ).adopt_or_verify()
    finally:
        source.identity = NoIdentityCheck()
    yield Finding("endpoints", OK, "all responding endpoints belong to one cluster")


def check_quorum(context: Context) -> Iterator[Finding]:
    source = context.source.client
    if source.has_quorum:
        return
    text = f"the source has no leader, so {source.endpoint} may lack the latest writes"
    if context.copy == "range":
        yield Finding(
            "quorum",
            BLOCKER,
            f"{text}. To copy the data of a member that has no leader, pass '--copy snapshot' instead of '--copy "
            "range'",
        )
    elif not context.fence:
        yield Finding("quorum", WARNING, text, Danger.UNKNOWN)
    else:
        yield Finding(
            "quorum",
            BLOCKER,
            f"{text}. A cutover is not possible, because blocking writes to the source requires a leader. "
            f"{ONCE_ADVICE}",
        )


def check_copy(context: Context) -> Iterator[Finding]:
    """Check whether the migration can use a snapshot for its initial copy of the source cluster's data.

    The function starts a Snapshot RPC and then cancels the RPC. The attempt shows whether the cluster supports
    snapshots and whether the user may request them.
    """
    source = context.source.client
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
        elif context.copy == "snapshot":
            yield Finding("base copy", BLOCKER, "the source does not support snapshots; remove --copy snapshot")
        else:
            require_complete_listing(source)
            yield Finding(
                "base copy", WARNING, f"the source does not support snapshots, so {by_range}", Danger.HARMLESS
            )
        return
    finally:
        stream.cancel()
    if context.copy == "range":
        yield Finding("base copy", WARNING, by_range, Danger.HARMLESS)
    else:
        yield Finding(
            "base copy",
            OK,
            f"the initial copy uses a snapshot of about {format_size(len(first.blob) + first.remaining_bytes)}",
        )


def check_alarms(context: Context) -> Iterator[Finding]:
    facts = context.source
    if "CORRUPT" in facts.alarms:
        text = (
            "the source has a CORRUPT alarm, so its members have different data; replace the corrupt member, and then "
            "run 'etcdctl alarm disarm'"
        )
        yield Finding("alarms", BLOCKER, text, Danger.UNKNOWN)
    elif not facts.alarms and (facts.quota is None or not 0 < facts.quota <= facts.status.dbSize):
        yield Finding("alarms", OK, "none")
    elif context.method == "replace":  # The new members inherit an alarm, but they can have a larger quota.
        text = (
            "NOSPACE: the cluster is full; compact, run 'etcdctl defrag' on each member, and then run 'etcdctl alarm "
            "disarm'"
        )
        yield Finding("alarms", BLOCKER if facts.alarms else WARNING, text, Danger.HARMLESS)
    elif not context.fence:
        yield Finding(
            "alarms",
            WARNING,
            "NOSPACE: the source is full, because its database has reached the storage quota. You can still copy the "
            "source. A mirror does not inherit the source's NOSPACE alarm",
            Danger.HARMLESS,
        )
    else:
        text = (
            "NOSPACE: the source is full, because its database has reached the storage quota. A cutover would fail, "
            "because the cutover must write a lock key to the source. Free some space or raise the source's quota, "
            f"and run 'etcdctl alarm disarm'. {ONCE_ADVICE}"
        )
        yield Finding("alarms", BLOCKER, text)


def check_auth(context: Context) -> Iterator[Finding]:
    """Check that the user has the root role."""
    facts, user = context.source, context.source.client.access.user
    joins = context.method == "replace"  # New members may not accept a certificate as a login.
    if not facts.auth_enabled:
        yield Finding("auth", OK, "disabled")
    elif not user and (joins or not facts.has_root_role):
        yield Finding("auth", BLOCKER, f"authentication is enabled; {AUTH_ADVICE}")
    elif facts.has_root_role:
        text = f"authentication is enabled, and the user {user or 'of the client certificate'} has the root role"
        yield Finding("auth", OK, text)
    else:
        yield Finding(
            "auth",
            BLOCKER,
            f"authentication is enabled, and the user {user} needs the root role to run a migration. Grant the role, "
            "or pass another user with --user",
        )


def check_auth_changes(context: Context) -> Iterator[Finding]:
    if context.source.auth_enabled and context.source.auth_status is None:
        text = (
            "the source does not report changes to users and roles, so such changes are not replicated "
            "automatically. Run 'pyetcd migrate verify' before the cutover. Besides verifying the data, that "
            "command copies the current users and roles"
        )
        yield Finding("auth", WARNING, text, Danger.UNKNOWN)


def check_fence(context: Context) -> Iterator[Finding]:
    """Check that a cutover can block writes to the source, and can unblock them again."""
    source = context.source.client
    if context.fence and source.is_kine:
        yield Finding("fence", WARNING, KINE_WARNING, Danger.HARMLESS)
    elif context.fence == "auth" and source.has_quorum and (problem := _auth_fence_problem(context)):
        advice = "Pass a different --fence value, such as --fence nospace, to 'plan' and 'cutover'"
        yield Finding(
            "fence", BLOCKER, f"cannot block writes to the source with '--fence auth', because {problem}. {advice}"
        )
    elif context.fence == "auth" and (defects := _defects(FENCE_FIXES, version := context.source.status.version)):
        text = f"'--fence auth' has limits on etcd {version}, which {defects}. Clients must be held or stopped"
        yield Finding("fence", WARNING, text, Danger.UNKNOWN)


def _auth_fence_problem(context: Context) -> str:
    facts = context.source
    if facts.auth_enabled is None:
        return "the source does not support authentication"
    if facts.auth_enabled:
        if facts.has_root_role:  # Otherwise, check_auth reports the problem.
            own_user(facts.client)
        return ""
    if facts.auth_status == (False, 1):  # A cluster at auth revision 1 has never had a user.
        return ""
    if context.replicates_users and accepts_password_hashes(facts.client):  # The fence can restore root's password.
        return ""
    return (
        (
            "the source already has a root user. When authentication is disabled, the cutover must create its own "
            "root user"
        )
        if ROOT in facts.users
        else ""
    )


def check_migration_lock(context: Context) -> Iterator[Finding]:
    if not context.fence:
        return
    key = LOCK_PREFIX + b"%x" % context.source.status.header.cluster_id
    for claim in context.source.client.range(rpc.RangeRequest(key=key)).kvs:
        yield Finding("migration lock", BLOCKER, lock_held_message(claim))


def check_not_retired(context: MoveContext) -> Iterator[Finding]:
    """Refuse a source whose clients have moved away. Earlier versions left only their lock in such a cluster."""
    source, cluster = context.source.client, b"%x" % context.source.status.header.cluster_id
    targets = set(map(address_of, context.target.client.endpoints)) if context.target else set()
    for key in (COMPLETED_PREFIX + cluster, LOCK_PREFIX + cluster):
        for kv in source.range(rpc.RangeRequest(key=key, range_end=key + b"0")).kvs:
            covers = (b"%s/%s" % (key, context.prefix.hex().encode())).startswith(kv.key)
            urls = ",".join(re.findall(r'"address": "(.*?)"', kv.value.decode(errors="replace")))
            if covers and (key.startswith(COMPLETED_PREFIX) or targets & set(map(address_of, urls.split(",")))):
                text = (
                    f"the source was already moved to {urls or 'another cluster'}, so its data may be outdated. Pass "
                    "the current primary to --from. If the source is the primary again, delete the record of that "
                    f"move in the source with: etcdctl del {kv.key.decode()}"
                )
                yield Finding("direction", BLOCKER, text, Danger.WRONG_RESULT)


def check_leases(context: Context) -> Iterator[Finding]:
    source = context.source.client
    ids = lease_ids(source)
    sample = describe_leases(source, ids[:MAX_LEASES]) if source.has_quorum else []
    shortest = min((each.grantedTTL for each in sample), default=0)
    text = f"{len(ids)} active" + (f"; the shortest TTL is {shortest} s" if shortest else "")
    if 0 < shortest < SHORT_TTL:
        text += ", so clients must reconnect within that time after the cutover"
        yield Finding("leases", WARNING, text, Danger.UNKNOWN)
    else:
        yield Finding("leases", OK, text)


def check_tls(context: Context) -> Iterator[Finding]:
    if context.tls is not None:
        yield from compare_mirror_tls(context.source.tls, context.tls, context.accept_weaker_tls, not context.fence)


def check_proxy(context: Context) -> Iterator[Finding]:
    if context.proxy is not None and context.fence:
        problems = context.proxy.problems(context.source.client.url)
        yield from (Finding("proxy", WARNING, f"{each}. The cutover needs it", Danger.HARMLESS) for each in problems)


def check_proxy_address(context: Context) -> Iterator[Finding]:
    if context.proxy is not None and context.fence:
        client = context.source.client
        if own := context.proxy.own_urls([client.for_endpoint(each).url for each in client.endpoints]):
            text = f"{', '.join(own)} is the proxy's address, where a hold would stop replication"
            yield Finding("proxy", BLOCKER, f"{text}. Pass the members' URLs to --from", Danger.OUTAGE)


def _check_proxied_clients(source: ClusterFacts, proxy: ClientProxy) -> Iterator[Finding]:
    """Single requests do not show whether they came through the proxy, but the number of streams does."""
    before, usage, after = proxy.count_streams(), source.usage, proxy.count_streams()
    proxied = None if before is None or after is None else max(before, after)
    yield from (Finding(what, OK, text) for what, text in usage.describe() if what != "direct clients")
    if proxied is not None and (direct := sum(usage.direct_streams.values()) - proxied) > 0:
        text = f"{pluralize(direct, 'open stream')} outside the proxy would undo the cutover. {USE_PROXY}"
        yield Finding("direct clients", WARNING, text, Danger.HARMLESS)
    else:
        seen = "unknown" if proxied is None or usage.blind_spot() else "no stream bypasses the proxy"
        yield Finding("direct clients", OK, f"{seen}; the cutover is undone if it sees a client outside the proxy")


def check_clients(context: Context) -> Iterator[Finding]:
    """Report the clients of the source, and what a cutover would do to the clients that stay connected."""
    if context.proxy is not None:
        yield from _check_proxied_clients(context.source, context.proxy)
        return
    usage = context.source.usage
    level, danger = (WARNING, Danger.UNKNOWN) if usage.has_clients else (OK, Danger.HARMLESS)
    for what, text in usage.describe():
        yield Finding(what, level, text, danger) if what == "direct clients" else Finding(what, OK, text)
    if context.fence:
        target = "the target" if context.method == "move" else "the mirror"
        effect = fence_effect(context.fence, bool(context.source.auth_enabled), target)
        if usage.has_clients:
            effect += ". The clients of etcd_proxy.py also count as direct, unless you pass --proxy"
        yield Finding("clients that stay connected to the source after the cutover", level, effect, danger)


def explain_clocks(_: Context) -> Iterator[Finding]:
    yield CLOCK
