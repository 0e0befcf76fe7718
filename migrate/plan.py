"""Plan a migration by inspecting the source cluster and the local machine.

The plan reports which data the migration preserves and which clients use the source cluster. The plan also lists the
problems that would make the ``start`` or ``cutover`` command fail.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

import grpc
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.auth import is_auth_enabled
from pyetcd.remote_cluster.client import ClusterClient
from pyetcd.remote_cluster.endpoint_selection import choose_endpoint, connect, probe_endpoints
from pyetcd.remote_cluster.recent_errors import describe_error

from . import source_checks as checks
from .detect_source_clients import SourceUsage, fence_effect, observe_usage
from .disk_and_port_checks import check_disk, check_ports, check_quota
from .errors import MigrateError
from .preflight_results import BLOCKER, OK, WARNING, Finding, PlanResult
from .tls_comparison import TLSFlags
from .v2_usage import check_v2

TIMEOUT_SECONDS = 5.0  # short, because a user is waiting for the plan
HISTORY = "the revision history since the last compaction, so that watches can resume"
LOST_HISTORY = (
    "the revision history before the copy (watches cannot resume from a revision that is older than the copy)"
)
PRESERVED = (
    "all keys, with their values, versions, lease IDs, create revisions and mod revisions",
    HISTORY,
    "leases, with their IDs, granted TTLs and remaining TTLs",
    "users, roles, permissions and password hashes",
)
NOT_PRESERVED = (
    "cluster and member IDs (the new member has its own IDs)",
    "auth tokens (clients authenticate again)",
    "alarms (they belong to the old members)",
    "open connections and watches (clients must reconnect to the new address, and resume from their last revision)",
)
KINE_PRESERVED = (
    "all keys, with their values, create revisions and mod revisions (a mod revision is a Kubernetes resourceVersion)",
    "the TTL of each key that has a TTL (the full TTL starts again when the new member begins to accept writes)",
)
KINE_STEPS = (
    "check that the replication lag is small and that a recent verification has passed",
    "check that clients have stopped writing to kine, because kine cannot block writes",
    "wait until the mirror reaches kine's latest revision",
    "make this member the primary and complete the migration; writes are not replicated back to kine",
)
KINE_WARNING = "kine cannot block writes, so stop the API server before the cutover. The cutover cannot be rolled back"
CLOCK = Finding(
    "clock",
    OK,
    "clocks do not need to be synchronized, because the migration copies each lease's remaining TTL, not its "
    "expiration time",
)
FENCES = {
    "auth": (
        "the cutover revokes write access to the source for all users except root, and enables authentication if it "
        "is disabled"
    ),
    "nospace": (
        "the cutover temporarily raises the source's NOSPACE alarm, which blocks puts but not deletes or lease expiry"
    ),
    "corrupt": (
        "the cutover temporarily raises the source's CORRUPT alarm, which blocks all writes and lease expiry but "
        "damages no data"
    ),
    "command": "the cutover runs the command from --fence-command",
    "none": (
        "the cutover pauses only writes that clients send through the mirror, so no client may write directly to the "
        "source"
    ),
}


CHECK_APPLICATIONS = (
    "check your applications before you migrate:",
    "  record the applications' traffic with 'pyetcd compat record', and replay it on pyetcd with 'pyetcd compat "
    "replay'",
    "  see docs/guides/migration/check-applications.md",
)


@dataclass(frozen=True, slots=True)
class Plan(PlanResult):
    """The report of ``pyetcd migrate plan``, with the results of the checks and the steps of the cutover.

    ``fence`` is the method of blocking writes to the source, or "" if there will be no cutover. ``usage`` describes the
    clients of the source, and is None if the clients could not be observed.
    """

    findings: Sequence[Finding]
    fence: str
    copy: str = "auto"
    is_kine: bool = False
    usage: SourceUsage | None = None

    @property
    def preserved(self) -> list[str]:
        if self.is_kine:
            return list(KINE_PRESERVED)
        return [each for each in PRESERVED if each != HISTORY or self.copy != "range"]

    @property
    def not_preserved(self) -> list[str]:
        if self.is_kine:
            return [LOST_HISTORY, NOT_PRESERVED[-1]]
        return [LOST_HISTORY, *NOT_PRESERVED] if self.copy == "range" else list(NOT_PRESERVED)

    @property
    def steps(self) -> list[str]:
        if not self.fence:
            return []
        return list(KINE_STEPS) if self.is_kine else cutover_steps(self.fence)

    def as_dict(self) -> dict[str, Any]:
        return {
            **self.result_fields(),
            "kept": self.preserved,
            "not_kept": self.not_preserved,
            "cutover": self.steps,
            "usage": self.usage and self.usage.as_dict(),
        }

    def text(self) -> str:
        lines = ["preserved:", *(f"  {each}" for each in self.preserved)]
        lines += ["not preserved:", *(f"  {each}" for each in self.not_preserved)]
        if self.steps:
            lines += ["cutover steps:", *(f"  {n}. {step}" for n, step in enumerate(self.steps, 1))]
        return self.format_with_findings([*lines, *CHECK_APPLICATIONS])


def cutover_steps(fence: str) -> list[str]:
    """Return the steps of a cutover, in order."""
    return [
        "check that the replication lag is small and that a recent verification has passed",
        f"fence the source: {FENCES[fence]}",
        "wait until the mirror reaches the source's latest revision",
        "synchronize leases and their remaining TTLs, users, roles and the compact revision",
        "compare the hashes of the source and the mirror at the source's latest revision",
        "make this member the primary: start accepting writes, and start expiring leases",
        "undo these steps automatically if the write pause exceeds --max-pause",
        "replicate this member's writes to the old cluster until you run 'rollback' or 'stop --complete'",
    ]


def make_plan(
    source: ClusterClient,
    data_dir: Path,
    quota_bytes: int,
    fence: str,
    data_dir_problem: str = "",
    *,
    listen_urls: Sequence[str] = (),
    copy: str = "auto",
    once: bool = False,
    accept_v2_loss: bool = False,
    tls: TLSFlags | None = None,
) -> Plan:
    """Check the source cluster and this machine, and return the migration plan. The function changes nothing.

    Args:
        source: The client for the source cluster.
        data_dir: The new member's data directory.
        quota_bytes: The new member's storage quota.
        fence: How the cutover will block writes to the source (``--fence``).
        data_dir_problem: The reason why ``data_dir`` cannot be used, or "" if the directory is usable.
        listen_urls: The URLs on which the new member will listen.
        copy: How the initial copy will be made: "snapshot", "range" or "auto".
        once: Whether the migration is a one-time copy without a cutover (``--once``).
        accept_v2_loss: Whether use of the v2 API is only a warning instead of a blocker.
        tls: The new member's TLS settings, or None to skip their comparison with the source.
    """
    fence = "" if once else fence
    source.retry_timeout = TIMEOUT_SECONDS
    findings = [Finding("directory", BLOCKER, data_dir_problem)] if data_dir_problem else []
    members, responding = _contact(source)
    findings += members
    if not responding:
        return Plan([*findings, *check_ports(listen_urls)], fence, copy)
    if len(responding) > 1:
        findings += _run_check("endpoints", partial(checks.check_one_cluster, source))
    findings += _run_check("base copy", partial(checks.check_copy, source, copy))
    findings += check_source(source, data_dir, quota_bytes, fence, copy, tls)
    usage = None
    if not source.is_kine:
        findings += check_v2(source, responding, accept_loss=accept_v2_loss)
        usage, observed = _observe(source, fence)
        findings += observed
    return Plan([*findings, *check_ports(listen_urls), CLOCK], fence, copy, source.is_kine, usage)


def check_source(
    source: ClusterClient, data_dir: Path, quota_bytes: int, fence: str, copy: str, tls: TLSFlags | None
) -> list[Finding]:
    """Run the checks that ``plan`` and ``start`` share. ``fence`` is "" if there will be no cutover."""
    findings = list(checks.check_quorum(source, once=not fence, copy=copy))
    if not source.is_kine:
        findings += _check_etcd(source, fence)
    elif fence:
        findings.append(Finding("fence", WARNING, KINE_WARNING))
    if tls is not None:
        findings += _run_check("TLS", partial(checks.check_tls, source, tls))
    return findings + _run_check("disk", partial(_check_size, source, data_dir, quota_bytes))


def _contact(source: ClusterClient) -> tuple[list[Finding], list[str]]:
    """Check the members of the source cluster, and choose the endpoint to connect to.

    Return two lists: the check results, and the endpoints that responded. If the source cluster cannot be used, the
    list of endpoints is empty.
    """
    try:
        probes = probe_endpoints(source)
        findings = list(checks.check_members(source, probes))
        if not choose_endpoint(source, probes, without_quorum=True):
            text = "no voting member responds; check the URLs in --from, and see the errors above"
            return [*findings, Finding("source", BLOCKER, text)], []
        if not source.has_quorum:  # Wait for an election that may be in progress.
            connect(source, TIMEOUT_SECONDS, without_quorum=True)
        source.status()  # Raise the error of a source that requires a login.
    except (grpc.RpcError, MigrateError) as error:
        return [Finding("source", BLOCKER, describe_error(error))], []
    return findings, [name for name, each in probes.items() if isinstance(each, rpc.StatusResponse)]


def _run_check(name: str, check: Callable[[], Iterable[Finding]]) -> list[Finding]:
    """Run ``check`` and return its findings.

    If ``check`` raises RpcError or MigrateError, return one finding that blocks the migration. That finding has
    ``name`` as its subject and the error message as its text.
    """
    try:
        return list(check())
    except (grpc.RpcError, MigrateError) as error:
        return [Finding(name, BLOCKER, describe_error(error))]


def _check_etcd(source: ClusterClient, fence: str) -> list[Finding]:
    findings = _run_check("alarms", partial(checks.check_alarms, source, once=not fence))
    findings += _run_check("auth", partial(checks.check_auth, source, fence))
    findings += _run_check("leases", partial(checks.check_leases, source))
    if fence and source.has_quorum:
        findings += _run_check("migration lock", partial(checks.check_migration_lock, source))
    return findings


def _check_size(source: ClusterClient, data_dir: Path, quota_bytes: int) -> list[Finding]:
    size = source.status().dbSize
    return [check_disk(data_dir, size), check_quota(quota_bytes, size)]


def _observe(source: ClusterClient, fence: str) -> tuple[SourceUsage | None, list[Finding]]:
    """Observe the clients of the source, and report what a cutover would do to the clients that stay connected.

    Return the clients' activity (None if it could not be observed) and the findings for the plan. ``fence`` is the
    ``--fence`` value, or "" if there will be no cutover.
    """
    if not source.has_quorum:
        return None, []
    try:
        usage, auth_enabled = observe_usage(source), bool(is_auth_enabled(source))
    except (grpc.RpcError, MigrateError) as error:
        return None, [Finding("direct clients", WARNING, f"unknown: {describe_error(error)}")]
    level = WARNING if usage.has_clients else OK
    findings = [Finding(what, level if what == "direct clients" else OK, text) for what, text in usage.describe()]
    if fence:
        findings.append(
            Finding(
                "clients that stay connected to the source after the cutover", level, fence_effect(fence, auth_enabled)
            )
        )
    return usage, findings
