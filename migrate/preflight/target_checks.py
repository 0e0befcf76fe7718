"""The preflight checks of a move to a remote target."""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path

from pyetcd.base.log_interface import NO_LOG
from pyetcd.grpc_client.key_ranges import prefix_range
from pyetcd.remote_cluster.client import AccessSettings, ClusterClient
from pyetcd.remote_cluster.endpoint_selection import explain_unusable
from pyetcd.remote_cluster.recent_errors import ErrorTracker
from pyetcd.remote_cluster.versions import parse_version

from ..compare.clusters import compare_auth
from ..compare.hashes import equal_hashes
from ..compare.users import can_replicate_users
from ..compare.voters import compare_voters
from ..engine.cluster_relation import may_be_same_cluster, same_cluster_error
from ..engine.new_target import examine_target, require_not_kine
from ..engine.origin import count_keys, read_keys
from ..engine.remote_origin import RemoteOrigin
from ..engine.revision_floor import MAX_PADDING
from ..formatting import format_size
from ..source.membership import list_members
from ..source.range_copy import require_complete_listing
from .context import Context
from .facts import ClusterFacts
from .machine_checks import sufficient_quota
from .results import BLOCKER, OK, WARNING, Danger, Finding
from .tls_comparison import NAMES, PROBED, TLS_OPTION, UNKNOWN_FILE, URL_FLAGS, compare_tls, hides_tls_flags

OLDEST_TARGET = (3, 5, 0)
ROW_BYTES = 100  # What etcd stores for a revision, besides the key and the value.
PAGE_OVERHEAD = 1.4  # etcd's pages are not full.


@dataclass(frozen=True, kw_only=True)
class MoveContext(Context):
    target: ClusterFacts | None  # None until the target has been restored from the seed.
    seed: Path | None
    prefix: bytes
    overwrite: bool
    accept_renumbering: bool
    allow_shared_fence: bool
    has_target_login: bool
    accept_auth_differences: bool = False
    target_urls: Sequence[str] = ()
    target_access: AccessSettings | None = None
    target_client: ClusterClient | None = None  # A plan has this client even before the target is restored.

    @property
    def replicates_users(self) -> bool:
        return can_replicate_users(self.prefix, self.source.client, self.target.client if self.target else None)

    @property
    def running_target(self) -> ClusterFacts:
        assert self.target is not None
        return self.target


def if_usable(context: MoveContext) -> bool:
    target = context.target
    return target is not None and not (context.source.problem or target.problem or target.client.is_kine)


def if_new(context: MoveContext) -> bool:
    return if_usable(context) and context.seed is None


def check_seed(context: MoveContext) -> Iterator[Finding]:
    seed = context.seed
    if seed is None or context.target is not None:
        return
    if context.source.client.is_kine:
        yield Finding("seed", BLOCKER, "kine has no snapshots; remove --seed, and start an empty target")
    elif os.path.lexists(seed):
        yield Finding("seed", BLOCKER, f"{seed} already exists; pass a new file name to --seed")
    elif not (seed.parent.is_dir() and os.access(seed.parent, os.W_OK)):
        yield Finding("seed", BLOCKER, f"cannot create {seed}; pass a file in a writable directory to --seed")
    elif shutil.disk_usage(seed.parent).free < context.size:
        yield Finding("seed", BLOCKER, f"{seed} needs {format_size(context.size)}; free some space on that disk")
    elif "NOSPACE" in context.source.alarms:
        text = "the seed would give the target the source's NOSPACE alarm; free space, and run 'etcdctl alarm disarm'"
        yield Finding("seed", BLOCKER, text, Danger.OUTAGE)
    elif context.source.auth_enabled and not context.has_target_login:
        text = "the target will have the source's users, so pass --to-user and its password, or --to-same-credentials"
        yield Finding("seed", BLOCKER, text)
    else:
        yield Finding("seed", OK, f"the snapshot has about {format_size(context.size)}; the target is checked later")


def check_shared_fence(context: MoveContext) -> Iterator[Finding]:
    is_shared = context.prefix and context.fence not in ("", "none", "command") and not context.source.client.is_kine
    if is_shared and not context.allow_shared_fence:
        text = (
            f"'--fence {context.fence}' also blocks the clients outside the prefix. Stop the prefix's clients and pass "
            "'--fence none', use '--fence command', or pass --allow-shared-fence"
        )
        yield Finding("prefix", BLOCKER, text, Danger.OUTAGE)


def check_server(context: MoveContext) -> Iterator[Finding]:
    if (target := context.target) is None:
        return
    if target.problem:
        causes = [f"{name}: {why}" for name, why in explain_unusable(target.client, target.probes).items()]
        advice = "Check --to and the options that begin with --to-"
        yield Finding("target", BLOCKER, f"cannot use the target ({'; '.join(causes)}). {advice}")
        return
    require_not_kine(target.client)
    status = target.status
    if (parse_version(status.version) or OLDEST_TARGET) < OLDEST_TARGET:
        yield Finding("target", BLOCKER, f"the target runs etcd {status.version}; use etcd 3.5 or later")
    elif not target.client.has_quorum:
        yield Finding("target", BLOCKER, "the target has no leader; start the members that are down")
    else:
        yield Finding("target", OK, f"etcd {status.version}, revision {status.header.revision}")


def check_access(context: MoveContext) -> Iterator[Finding]:
    target = context.running_target
    if target.auth_enabled and not target.has_root_role:
        yield Finding(
            "target", BLOCKER, "the target requires a login with the root role; pass such a user to --to-user"
        )
    for alarm in target.alarms:
        yield Finding(
            "target", BLOCKER, f"the target has a {alarm} alarm; fix its cause, and run 'etcdctl alarm disarm'"
        )


def check_contents(context: MoveContext) -> Iterator[Finding]:
    source, target = context.source.client, context.running_target.client
    # A plan must not write, so it cannot run the conclusive test with which the move begins.
    if context.step == "plan" and _look_identical(source, target):
        raise same_cluster_error(source.endpoint, target.endpoint)
    require_complete_listing(source)
    with closing(RemoteOrigin(source, context.prefix, ErrorTracker(NO_LOG))) as origin:
        examine_target(origin, target, overwrite=context.overwrite, replays=False)
    wanted, found = (count_keys(each.range, *prefix_range(context.prefix)) for each in (source, target))
    if context.overwrite and found > wanted:
        text = (
            f"--overwrite replaces the target's {found:,} keys with only {wanted:,} from the source. Check that --from "
            "and --to are not swapped"
        )
        yield Finding("target keys", WARNING, text, Danger.DATA_LOSS, "--overwrite")
    else:
        text = "replaced, because of --overwrite" if context.overwrite else "none are in the way"
        yield Finding("target keys", OK, text)


def check_voters(context: MoveContext) -> Iterator[Finding]:
    report = compare_voters(context.running_target.client)
    yield from (Finding("target members", BLOCKER, text, Danger.WRONG_RESULT) for text in report.different)
    yield from (Finding("target members", WARNING, text, Danger.UNKNOWN) for text in report.unchecked)


def _look_identical(source: ClusterClient, target: ClusterClient) -> bool:
    is_alike = may_be_same_cluster(source, target) and list_members(source) == list_members(target)
    return is_alike and equal_hashes(source, target, source.revision()) is not False


def check_revision(context: MoveContext) -> Iterator[Finding]:
    source, target = context.source.client, context.running_target.client
    gap = source.revision() - target.revision()
    if gap > MAX_PADDING:
        seed = (
            "Pass --seed FILE for a move in lockstep. Or start" if not (source.is_kine or context.prefix) else "Start"
        )
        text = (
            f"the target is {gap:,} revisions behind the source, and the move can add only {MAX_PADDING:,}. {seed} the "
            f"target at a higher revision: run 'etcdctl --endpoints={target.url} snapshot save target.db', and restore "
            f"each member with 'etcdutl snapshot restore target.db --bump-revision={gap} --mark-compacted' and its "
            "usual flags. If you will restart all clients instead, pass --accept-renumbering"
        )
        found = Finding("target revision", BLOCKER, text, Danger.WRONG_RESULT)
        yield found.waived("--accept-renumbering") if context.accept_renumbering else found
    elif -gap > MAX_PADDING and context.fence and not source.is_kine:
        text = f"the target is {-gap:,} revisions ahead of the source, so clients must be restarted after a rollback"
        yield Finding("target revision", WARNING, text, Danger.HARMLESS)
    else:
        yield Finding("target revision", OK, f"the move raises it by {gap:,}" if gap > 0 else "high enough")


def check_quota(context: MoveContext) -> Iterator[Finding]:
    source, target = context.source, context.running_target
    if target.quota is None:
        yield Finding("target quota", WARNING, "unknown, because the target does not report it", Danger.UNKNOWN)
        return
    needed = target.status.dbSizeInUse or target.status.dbSize
    if context.seed is None:
        needed += ROW_BYTES * min(max(source.client.revision() - target.client.revision(), 0), MAX_PADDING)
        data = int(context.size * PAGE_OVERHEAD)
        if not data or 0 < target.quota <= needed + data:  # The source's size includes history and other prefixes.
            sizes = (kv.ByteSize() for kv in read_keys(source.client.range, context.prefix))
            data = int(sum(size * PAGE_OVERHEAD + ROW_BYTES for size in sizes))
        needed += data
    if 0 < target.quota <= needed:
        text = (
            f"the target needs about {format_size(needed)}, but its quota is {format_size(target.quota)}; restart its "
            f"members with --quota-backend-bytes={sufficient_quota(needed)}"
        )
        yield Finding("target quota", BLOCKER, text, Danger.OUTAGE)
    else:
        yield Finding("target quota", OK, f"the target needs at most about {format_size(needed)}")


def check_users(context: MoveContext) -> Iterator[Finding]:
    target = context.running_target
    if context.source.auth_enabled and not target.auth_enabled:
        text = (
            "the source requires a login, but the target does not, so anyone could read the copied keys. Create a "
            "root user in the target and run 'etcdctl auth enable' there, or pass --seed, which copies the users"
        )
        found = Finding("users", BLOCKER, text, Danger.LEAK)
        yield found.unless_accepted("--accept-auth-differences", context.accept_auth_differences)
    elif differences := compare_auth(context.source.client, target.client)["differences"]:
        if context.replicates_users and context.source.auth_enabled == target.auth_enabled:
            differences = [each for each in differences if each.endswith("only in the target")]
        advice = "The move cannot remove these differences, so change the target before the cutover"
        if differences:
            yield Finding("users", WARNING, f"{'; '.join(differences)}. {advice}", Danger.UNKNOWN)


def check_seeded_tls(context: MoveContext) -> Iterator[Finding]:
    """Check the URLs of a target that does not exist yet. Its scripts copy the source's other TLS settings."""
    if context.target is not None or context.target_access is None:
        return
    endpoints = context.target_access.parse_endpoints(context.target_urls)
    if plain := [f"http://{each.target}" for each in endpoints if not (each.secure or each.target.startswith("unix:"))]:
        source = context.source.tls
        planned = {name: value for name, value in source.items() if name not in URL_FLAGS["client"]}
        planned |= {"listen-client-urls": ",".join(plain), **dict.fromkeys(("cert-file", "key-file"), UNKNOWN_FILE)}
        for each in compare_tls(source, planned, "the target", url_option="--to"):
            yield each.unless_accepted(TLS_OPTION, context.accept_weaker_tls)


def check_tls(context: MoveContext) -> Iterator[Finding]:
    """Compare the source with the target. Before the copy, that covers every member that responds."""
    target, has_data = context.running_target, context.step not in ("plan", "start")
    members = {target.client.endpoint: target.tls} if has_data else target.member_tls
    for endpoint, flags in members.items():
        name = "the target" if len(members) == 1 else f"the target at {endpoint}"
        settings = target.member_settings.get(endpoint)
        is_hidden = (
            settings is None or settings.is_hidden or (hides_tls_flags(flags) and "auto-tls" not in settings.values)
        )
        url = target.client.for_endpoint(endpoint).url
        for each in compare_tls(
            context.source.tls, {"listen-client-urls": url, **flags}, name, known=PROBED if is_hidden else NAMES
        ):
            if has_data:
                yield each.waived("the target already has the data")
            else:
                yield each.unless_accepted(TLS_OPTION, context.accept_weaker_tls)
