"""Plan a migration. Inspect both sides without changing them, and report what is preserved and what blocks it."""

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
from pyetcd.remote_cluster.client import ALARM, LOGIN_ADVICE, ClusterClient, details, is_missing
from pyetcd.remote_cluster.errors import SourceLost
from pyetcd.remote_cluster.leases import LEASES, describe_leases
from pyetcd.remote_cluster.snapshot import SNAPSHOT

from .errors import MigrateError

OK, WARNING, BLOCKER = "ok", "warning", "blocker"
RELIABLE_PROGRESS = (3, 5, 13)
OLDEST = (3, 4, 0)
COPIES = 3  # disk space as a multiple of the source's size: the snapshot, the new data directory and the old one
SHORT_TTL = 10
PATIENCE = 5.0  # short, because a user is waiting for the plan
SILENT, REFUSES = "does not answer: ", "refuses to say how it is: "
DEFAULT_QUOTA = 2 << 30
KEPT = (
    "every key with create revision, mod revision, version, value and lease id",
    "history back to the source's last compaction; watches resume with their revision",
    "leases with id, granted TTL and remaining time",
    "users, roles, permissions and password hashes",
)
NOT_KEPT = (
    "cluster id and member ids: these are the new member's own",
    "logins: tokens are issued anew, clients log in again by themselves",
    "alarms: they belong to the old members",
    "simple watches in progress: clients reconnect, and go on with their revision",
)
FENCES = {
    "auth": "take the right to write from everybody but root at the source (enables authentication where it is off)",
    "nospace": "raise the NOSPACE alarm at the source until the switch: puts are refused, deletes, ends of leases not",
    "corrupt": "raise the CORRUPT alarm at the source until the switch: every write is refused, and ends of leases",
    "command": "run the operator's command",
    "none": "hold the writes that this member forwards",
}


@dataclass(frozen=True, slots=True)
class Finding:
    """The result of one check. ``level`` is ok, warning or blocker."""

    what: str
    level: str
    text: str


class Verdict:
    """The findings of a plan, and whether they allow the migration."""

    __slots__ = ()
    findings: Sequence[Finding]

    @property
    def possible(self) -> bool:
        return all(each.level != BLOCKER for each in self.findings)

    def verdict(self) -> dict[str, Any]:
        """Return the leading fields of ``as_dict``."""
        shown = [{"what": each.what, "level": each.level, "text": each.text} for each in self.findings]
        return {"possible": self.possible, "findings": shown}

    def text_around(self, lines: Iterable[str]) -> str:
        """Format the findings, then ``lines``, and then the overall result."""
        found = [f"{each.level:8} {each.what}: {each.text}" for each in self.findings]
        end = "possible" if self.possible else "not possible: see the blockers"
        return "\n".join([*found, "", *lines, "", end])


@dataclass(frozen=True, slots=True)
class Plan(Verdict):
    findings: Sequence[Finding]
    fence: str

    def as_dict(self) -> dict[str, Any]:
        return {
            **self.verdict(),
            "kept": list(KEPT),
            "not_kept": list(NOT_KEPT),
            "cutover": cutover_steps(self.fence),
        }

    def text(self) -> str:
        lines = ["kept:", *(f"  {each}" for each in KEPT), "not kept:", *(f"  {each}" for each in NOT_KEPT)]
        lines += ["cutover will:"]
        lines += [f"  {n}. {step}" for n, step in enumerate(cutover_steps(self.fence), 1)]
        return self.text_around(lines)


def cutover_steps(fence: str) -> list[str]:
    """Return the steps of a cutover, in order."""
    return [
        "refuse to begin when the lag is too large or the last passed verify too old",
        f"fence the source: {FENCES[fence]}",
        "read the source's last revision and wait until the mirror has it",
        "bring leases, their remaining time, users, roles and the compact revision up to date",
        "compare the hashes of both at that revision",
        "open this member for writes; leases run here from now on",
        "undo all of it when this takes longer than --max-pause",
        "keep the old cluster current with a reverse mirror, until rollback or stop --complete",
    ]


def make_plan(source: ClusterClient, data_dir: Path, quota_bytes: int, fence: str, obstacle: str = "") -> Plan:
    """Inspect the source and this machine without changing anything.

    ``quota_bytes`` is the member's --quota-backend-bytes. ``obstacle`` is the reason why its data directory is
    unusable, if there is one.
    """
    findings = [Finding("directory", BLOCKER, obstacle)] if obstacle else []
    source.patience = PATIENCE
    members = _members(source)
    findings += members
    if reason := _closed(members):
        return Plan([*findings, Finding("source", BLOCKER, reason)], fence)
    return Plan(findings + _behind_the_members(source, data_dir, quota_bytes), fence)


def _closed(members: Sequence[Finding]) -> str:
    """Return the reason why the source cannot be inspected, or "" if any member has reported its status."""
    if not all(each.text.startswith((SILENT, REFUSES)) for each in members):
        return ""
    refusals = (each.text.removeprefix(REFUSES) for each in members if each.text.startswith(REFUSES))
    return next(refusals, "no endpoint answers: is --from right, and https:// where it speaks TLS?")


def _behind_the_members(source: ClusterClient, data_dir: Path, quota_bytes: int) -> list[Finding]:
    """Run all checks other than the member checks."""
    findings: list[Finding] = []
    for check in (_snapshot, _alarms, _auth, _leases):
        try:
            findings += check(source)
        except (grpc.RpcError, SourceLost) as error:
            text = details(error) if isinstance(error, grpc.RpcError) else str(error)
            findings.append(Finding(check.__name__.strip("_"), BLOCKER, text))
    findings += _room(source, data_dir, quota_bytes)
    findings.append(Finding("clock", OK, "lease times travel as durations: the clocks need not agree"))
    return findings


def _members(source: ClusterClient) -> list[Finding]:
    """Query all members concurrently, so that unreachable members cost only one timeout."""
    with ThreadPoolExecutor(len(source.endpoints)) as asked:
        return list(asked.map(partial(_member, source), source.endpoints))


def _member(source: ClusterClient, endpoint: str) -> Finding:
    what = f"member {endpoint}"
    try:
        status = source.status(endpoint)
    except grpc.RpcError as error:
        return Finding(what, WARNING, REFUSES + details(error))
    except MigrateError as error:
        return Finding(what, WARNING, f"{SILENT}{error}")
    version = parse_version(status.version)
    text = f"etcd {status.version}, {status.dbSize} bytes, revision {status.header.revision}"
    if version is None:
        return Finding(what, WARNING, f"version {status.version!r} is none of etcd's: not tested")
    if version < OLDEST:
        return Finding(what, BLOCKER, f"version {status.version!r} is not 3.4 or later")
    if status.isLearner:
        return Finding(what, WARNING, text + "; a learner, cannot be followed")
    if version < RELIABLE_PROGRESS:
        return Finding(what, WARNING, text + "; before 3.5.13 the lag may be shown too small")
    return Finding(what, OK, text)


def _snapshot(source: ClusterClient) -> Iterator[Finding]:
    """Start a snapshot and cancel it, to verify that the RPC exists and that the user may call it."""
    stream = source.download(SNAPSHOT, rpc.SnapshotRequest(), source.endpoint)
    try:
        first = next(iter(map(rpc.SnapshotResponse.FromString, stream)))
    except grpc.RpcError as error:
        if is_missing(error):
            text = "no Snapshot there: key by key, without history, old transactions' order and password hashes"
            yield Finding("base copy", WARNING, text)
        else:
            yield Finding("base copy", BLOCKER, f"{source.endpoint} refuses the snapshot: {details(error)}")
        return
    finally:
        stream.cancel()
    yield Finding("base copy", OK, f"by snapshot, about {len(first.blob) + first.remaining_bytes} bytes")


def raised_alarms(client: ClusterClient) -> list[str]:
    """Return the distinct names of the active alarms."""
    answer = client.call(ALARM, rpc.AlarmRequest(), rpc.AlarmResponse.FromString)
    return sorted({rpc.AlarmType.Name(each.alarm) for each in answer.alarms})


def _alarms(source: ClusterClient) -> Iterator[Finding]:
    raised = raised_alarms(source)
    if "CORRUPT" in raised:
        yield Finding("alarms", BLOCKER, "CORRUPT is raised at the source: its members do not agree")
    elif raised:
        yield Finding("alarms", WARNING, f"{', '.join(raised)} at the source, will not be carried over")
    else:
        yield Finding("alarms", OK, "none")


def is_root(client: ClusterClient) -> bool:
    """Return whether the client's user has the ``root`` role."""
    request = rpc.AuthUserGetRequest(name=client.access.user)
    return "root" in client.call(AUTH + "UserGet", request, rpc.AuthUserGetResponse.FromString).roles


def _auth(source: ClusterClient) -> Iterator[Finding]:
    status = auth_status(source)
    if status is None:
        yield Finding("auth", WARNING, "the source does not say whether authentication is on")
    elif not status[0]:
        yield Finding("auth", OK, "off")
    elif not source.access.user:
        yield Finding("auth", BLOCKER, f"on: {LOGIN_ADVICE}")
    else:
        may = is_root(source)
        text = f"on, {source.access.user} {'is' if may else 'is not'} root"
        yield Finding("auth", OK if may else BLOCKER, text)


def _leases(source: ClusterClient) -> Iterator[Finding]:
    ids = source.call(LEASES, rpc.LeaseLeasesRequest(), rpc.LeaseLeasesResponse.FromString).leases
    sample = describe_leases(source, (each.ID for each in ids[:200]))
    shortest = min((each.grantedTTL for each in sample), default=0)
    text = f"{len(ids)}" + (f", the shortest lives {shortest} s" if shortest else "")
    if 0 < shortest < SHORT_TTL:
        yield Finding("leases", WARNING, f"{text}: their holders must reach this member that soon after the switch")
    else:
        yield Finding("leases", OK, text)


def free_space(folder: Path) -> tuple[Path, int]:
    """Return the nearest existing directory at or above ``folder``, and its free space in bytes."""
    existing = next(each for each in (folder, *folder.parents) if each.exists())
    return existing, shutil.disk_usage(existing).free


def _room(source: ClusterClient, data_dir: Path, quota_bytes: int) -> Iterator[Finding]:
    try:
        size = source.status().dbSize
    except (grpc.RpcError, MigrateError):
        return
    existing, free = free_space(data_dir)
    enough = free > COPIES * size and os.access(existing, os.W_OK)
    yield Finding("disk", OK if enough else BLOCKER, f"{free} bytes free in {existing}, {COPIES * size} are needed")
    quota = quota_bytes or DEFAULT_QUOTA
    if 0 < quota <= size:
        text = f"the source holds {size} bytes, --quota-backend-bytes here is {quota}"
        yield Finding("quota", BLOCKER, text)
    else:
        yield Finding("quota", OK, "large enough" if quota > 0 else "none")


def parse_version(text: str) -> tuple[int, int, int] | None:
    """Parse a version such as ``3.7.1``. Return None if ``text`` is not an etcd version."""
    parts = text.split("-")[0].split(".")
    if len(parts) != 3 or not all(part.isdigit() for part in parts):
        return None
    return int(parts[0]), int(parts[1]), int(parts[2])
