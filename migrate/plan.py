"""Plan a migration by inspecting the source and this machine.

The plan reports what is preserved and what blocks the migration.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

import grpc
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.auth import AUTH, auth_status
from pyetcd.remote_cluster.client import ALARM, AUTH_ADVICE, ClusterClient, details, is_unimplemented
from pyetcd.remote_cluster.errors import SourceLost
from pyetcd.remote_cluster.leases import LEASES, describe_leases
from pyetcd.remote_cluster.snapshot import SNAPSHOT

from .errors import MigrateError

OK, WARNING, BLOCKER = "ok", "warning", "blocker"
RELIABLE_PROGRESS = (3, 5, 13)
OLDEST = (3, 4, 0)
COPIES = 3  # disk space as a multiple of the source's size: the snapshot, the new data directory and the old one
SHORT_TTL = 10
TIMEOUT_SECONDS = 5.0  # short, because a user is waiting for the plan
NO_RESPONSE, REJECTED = "does not respond: ", "rejected the status request: "
DEFAULT_QUOTA = 2 << 30
PRESERVED = (
    "all keys, with their values, create and mod revisions, versions and lease IDs",
    "the revision history since the last compaction, so that watches can resume",
    "leases, with their IDs, granted TTLs and remaining TTLs",
    "users, roles, permissions and password hashes",
)
NOT_PRESERVED = (
    "cluster and member IDs (the new member has its own IDs)",
    "auth tokens (clients authenticate again)",
    "alarms (they belong to the old members)",
    "open watch streams (clients reconnect and resume from their last revision)",
)
FENCES = {
    "auth": "revoke write access for all users except root, and enable authentication if it is disabled",
    "nospace": "raise the NOSPACE alarm during the cutover, which blocks puts but not deletes or lease expiry",
    "corrupt": "raise the CORRUPT alarm during the cutover, which blocks all writes and lease expiry",
    "command": "run the command from --fence-command",
    "none": "pause only the writes that this member forwards to the source",
}


@dataclass(frozen=True, slots=True)
class Finding:
    """The result of one check before a migration. ``level`` is ok, warning or blocker."""

    what: str
    level: str
    text: str


class PlanResult:
    """The results of the checks before a migration, and whether they allow the migration."""

    __slots__ = ()
    findings: Sequence[Finding]

    @property
    def possible(self) -> bool:
        return all(each.level != BLOCKER for each in self.findings)

    def verdict(self) -> dict[str, Any]:
        """Return the JSON fields that say whether the migration is possible and list the findings."""
        result = [{"what": each.what, "level": each.level, "text": each.text} for each in self.findings]
        return {"possible": self.possible, "findings": result}

    def format_with_findings(self, lines: Iterable[str]) -> str:
        """Format the findings, then ``lines``, and then the overall result."""
        found = [f"{each.level:8} {each.what}: {each.text}" for each in self.findings]
        end = "possible" if self.possible else "not possible: fix the blockers listed above"
        return "\n".join([*found, "", *lines, "", end])


@dataclass(frozen=True, slots=True)
class Plan(PlanResult):
    findings: Sequence[Finding]
    fence: str

    def as_dict(self) -> dict[str, Any]:
        return {
            **self.verdict(),
            "kept": list(PRESERVED),
            "not_kept": list(NOT_PRESERVED),
            "cutover": cutover_steps(self.fence),
        }

    def text(self) -> str:
        lines = [
            "preserved:",
            *(f"  {each}" for each in PRESERVED),
            "not preserved:",
            *(f"  {each}" for each in NOT_PRESERVED),
        ]
        lines += ["cutover steps:"]
        lines += [f"  {n}. {step}" for n, step in enumerate(cutover_steps(self.fence), 1)]
        return self.format_with_findings(lines)


def cutover_steps(fence: str) -> list[str]:
    """Return the steps of a cutover, in order."""
    return [
        "check that the replication lag is small and that a recent verification has passed",
        f"fence the source: {FENCES[fence]}",
        "read the source's last revision and wait until the mirror has it",
        "synchronize leases, remaining TTLs, users, roles and the compact revision",
        "compare the hashes of the source and the mirror at that revision",
        "make this member the primary, which accepts writes and expires leases",
        "undo these steps if the write pause exceeds --max-pause",
        "replicate writes to the old cluster until you run 'rollback' or 'stop --complete'",
    ]


def make_plan(source: ClusterClient, data_dir: Path, quota_bytes: int, fence: str, obstacle: str = "") -> Plan:
    """Inspect the source and this machine without changing anything.

    ``quota_bytes`` is the member's --quota-backend-bytes. ``obstacle`` is the reason why its data directory is
    unusable, if there is one.
    """
    findings = [Finding("directory", BLOCKER, obstacle)] if obstacle else []
    source.patience = TIMEOUT_SECONDS
    members = _members(source)
    findings += members
    if reason := _unreachable_reason(members):
        return Plan([*findings, Finding("source", BLOCKER, reason)], fence)
    return Plan(findings + _check_cluster(source, data_dir, quota_bytes), fence)


def _unreachable_reason(members: Sequence[Finding]) -> str:
    """Return the reason why the source cannot be inspected, or "" if any member has reported its status."""
    if not all(each.text.startswith((NO_RESPONSE, REJECTED)) for each in members):
        return ""
    refusals = (each.text.removeprefix(REJECTED) for each in members if each.text.startswith(REJECTED))
    return next(refusals, "no endpoint responds; check --from, and use https:// if the source requires TLS")


def _check_cluster(source: ClusterClient, data_dir: Path, quota_bytes: int) -> list[Finding]:
    """Run all checks other than the member checks."""
    findings: list[Finding] = []
    for check in (_snapshot, _alarms, _auth, _leases):
        try:
            findings += check(source)
        except (grpc.RpcError, SourceLost) as error:
            text = details(error) if isinstance(error, grpc.RpcError) else str(error)
            findings.append(Finding(check.__name__.strip("_"), BLOCKER, text))
    findings += _disk_and_quota(source, data_dir, quota_bytes)
    findings.append(
        Finding("clock", OK, "clocks do not need to be synchronized, because lease TTLs are copied as durations")
    )
    return findings


def _members(source: ClusterClient) -> list[Finding]:
    """Query all members concurrently, so that unreachable members cost only one timeout."""
    with ThreadPoolExecutor(len(source.endpoints)) as pool:
        return list(pool.map(partial(_member, source), source.endpoints))


def _member(source: ClusterClient, endpoint: str) -> Finding:
    what = f"member {endpoint}"
    try:
        status = source.status(endpoint)
    except grpc.RpcError as error:
        return Finding(what, WARNING, REJECTED + details(error))
    except MigrateError as error:
        return Finding(what, WARNING, f"{NO_RESPONSE}{error}")
    version = parse_version(status.version)
    text = f"etcd {status.version}, {status.dbSize} bytes, revision {status.header.revision}"
    if version is None:
        return Finding(what, WARNING, f"version {status.version!r} is not a known etcd version and has not been tested")
    if version < OLDEST:
        return Finding(
            what, BLOCKER, f"version {status.version!r} is not supported; upgrade the source to etcd 3.4 or later"
        )
    if status.isLearner:
        return Finding(what, WARNING, text + "; this member is a learner, so the mirror cannot replicate from it")
    if version < RELIABLE_PROGRESS:
        return Finding(
            what, WARNING, text + "; versions before 3.5.13 can cause the replication lag to be underreported"
        )
    return Finding(what, OK, text)


def _snapshot(source: ClusterClient) -> Iterator[Finding]:
    """Start a snapshot and cancel it, to verify that the RPC exists and that the user may call it."""
    stream = source.download(SNAPSHOT, rpc.SnapshotRequest(), source.endpoint)
    try:
        first = next(iter(map(rpc.SnapshotResponse.FromString, stream)))
    except grpc.RpcError as error:
        if is_unimplemented(error):
            text = (
                "the source does not support snapshots, so it is copied with range requests, without its revision "
                "history, the order of keys within transactions, or password hashes"
            )
            yield Finding("base copy", WARNING, text)
        else:
            yield Finding("base copy", BLOCKER, f"{source.endpoint} rejected the snapshot request: {details(error)}")
        return
    finally:
        stream.cancel()
    yield Finding("base copy", OK, f"uses a snapshot of about {len(first.blob) + first.remaining_bytes} bytes")


def active_alarms(client: ClusterClient) -> list[str]:
    """Return the distinct names of the active alarms."""
    response = client.call(ALARM, rpc.AlarmRequest(), rpc.AlarmResponse.FromString)
    return sorted({rpc.AlarmType.Name(each.alarm) for each in response.alarms})


def _alarms(source: ClusterClient) -> Iterator[Finding]:
    raised = active_alarms(source)
    if "CORRUPT" in raised:
        yield Finding(
            "alarms",
            BLOCKER,
            "the source has a CORRUPT alarm, so its members have different data; repair the source first",
        )
    elif raised:
        yield Finding("alarms", WARNING, f"the source has active alarms that are not copied: {', '.join(raised)}")
    else:
        yield Finding("alarms", OK, "none")


def is_root(client: ClusterClient) -> bool:
    """Return whether the client's user has the ``root`` role."""
    request = rpc.AuthUserGetRequest(name=client.access.user)
    return "root" in client.call(AUTH + "UserGet", request, rpc.AuthUserGetResponse.FromString).roles


def _auth(source: ClusterClient) -> Iterator[Finding]:
    status = auth_status(source)
    if status is None:
        yield Finding("auth", WARNING, "the source does not report whether authentication is enabled")
    elif not status[0]:
        yield Finding("auth", OK, "disabled")
    elif not source.access.user:
        yield Finding("auth", BLOCKER, f"enabled; {AUTH_ADVICE}")
    else:
        has_root = is_root(source)
        text = f"enabled; the user {source.access.user} {'has' if has_root else 'needs'} the root role"
        yield Finding("auth", OK if has_root else BLOCKER, text)


def _leases(source: ClusterClient) -> Iterator[Finding]:
    ids = source.call(LEASES, rpc.LeaseLeasesRequest(), rpc.LeaseLeasesResponse.FromString).leases
    sample = describe_leases(source, (each.ID for each in ids[:200]))
    shortest = min((each.grantedTTL for each in sample), default=0)
    text = f"{len(ids)} active" + (f"; the shortest TTL is {shortest} s" if shortest else "")
    if 0 < shortest < SHORT_TTL:
        yield Finding(
            "leases", WARNING, f"{text}, so clients must reconnect to this member within that time after the cutover"
        )
    else:
        yield Finding("leases", OK, text)


def free_space(folder: Path) -> tuple[Path, int]:
    """Return the nearest existing directory at or above ``folder``, and its free space in bytes."""
    existing = next(each for each in (folder, *folder.parents) if each.exists())
    return existing, shutil.disk_usage(existing).free


def _disk_and_quota(source: ClusterClient, data_dir: Path, quota_bytes: int) -> Iterator[Finding]:
    try:
        size = source.status().dbSize
    except (grpc.RpcError, MigrateError):
        return
    existing, free = free_space(data_dir)
    enough = free > COPIES * size and os.access(existing, os.W_OK)
    yield Finding(
        "disk",
        OK if enough else BLOCKER,
        f"{free} bytes are free in {existing}, and {COPIES * size} bytes are required",
    )
    quota = quota_bytes or DEFAULT_QUOTA
    if 0 < quota <= size:
        text = f"the source has {size} bytes, but the new member's quota is {quota} bytes; raise --quota-backend-bytes"
        yield Finding("quota", BLOCKER, text)
    else:
        yield Finding("quota", OK, "large enough" if quota > 0 else "unlimited")


def parse_version(text: str) -> tuple[int, int, int] | None:
    """Parse a version such as ``3.7.1``. Return None if ``text`` is not an etcd version."""
    parts = text.split("-")[0].split(".")
    if len(parts) != 3 or not all(part.isdigit() for part in parts):
        return None
    return int(parts[0]), int(parts[1]), int(parts[2])
