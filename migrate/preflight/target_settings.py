"""Find the server settings that the target of a move needs: the quota, automatic compaction and the kind of token."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator
from contextlib import suppress

from pyetcd.remote_cluster.compaction import is_revision_compacted

from ..engine.origin import read_key
from ..formatting import format_size
from .facts import UNKNOWN, ClusterFacts
from .results import OK, WARNING, Finding
from .target_checks import MoveContext, if_usable

DEFAULT_QUOTA = 2 << 30
JWT_FLAG = "--auth-token=jwt,priv-key=jwt.key,sign-method=HS256"
JWT_KEY = "Create the key once with '(umask 077; openssl rand -hex 32 > jwt.key)', and copy it to each member"
KUBERNETES_COMPACTION_KEY = b"compact_rev_key"


def needed_flags(source: ClusterFacts) -> list[str]:
    """Return the flags with which a restored target can take the source's place."""
    flags = compaction_flags(source)
    with suppress(*UNKNOWN):  # The checks report a fact that cannot be read.
        if _is_lower(DEFAULT_QUOTA, source.quota):
            flags.append(f"--quota-backend-bytes={source.quota}")
        if source.auth_enabled:
            flags.append(JWT_FLAG)
    return flags


def compaction_flags(cluster: ClusterFacts) -> list[str]:
    """Return the flags that enable automatic compaction. Settings from a file or the environment are not visible."""
    found = dict(re.findall(r"\0--?auto-compaction-(mode|retention)[=\0]([^\0]*)", "\0".join(cluster.argv)))
    is_enabled = re.search("[1-9]", found.get("retention", ""))
    return [f"--auto-compaction-{name}={value}" for name, value in found.items()] if is_enabled else []


def _is_lower(quota: int | None, other: int | None) -> bool:
    return quota is not None and other is not None and quota > 0 and not 0 <= other <= quota


def check_lower_quota(context: MoveContext) -> Iterator[Finding]:
    wanted = context.source.quota
    actual = context.running_target.quota if if_usable(context) else DEFAULT_QUOTA
    if wanted and actual and _is_lower(actual, wanted):
        text = (
            f"{'the target' if if_usable(context) else 'by default, the target'} has a quota of {format_size(actual)}, "
            f"but the source has {format_size(wanted) if wanted > 0 else 'no limit'}. Start the target's members with "
            f"--quota-backend-bytes={wanted}"
        )
        yield Finding("target quota", WARNING, text)


def check_compaction(context: MoveContext) -> Iterator[Finding]:
    source = context.source
    if if_usable(context) and compaction_flags(context.running_target):
        return
    if flags := compaction_flags(source):
        text = (
            "the source has automatic compaction, without which the target fills up after the move. Start the "
            f"target's members with {shlex.join(flags)}, unless their environment or configuration file enables it"
        )
        yield Finding("compaction", WARNING, text)
    elif is_revision_compacted(source.client, 1) and not read_key(source.client.range, KUBERNETES_COMPACTION_KEY):
        text = (
            "automatic compaction was not checked: the source has been compacted, but its command line does not show "
            "how. Unless a client compacts it, start the target's members with --auto-compaction-retention"
        )
        yield Finding("compaction", WARNING, text)


def _may_have_simple_tokens(cluster: ClusterFacts) -> bool:
    """A simple token ends with a Raft index. etcd waits until it has reached that index before it checks the token."""
    if token := dict(cluster.client.metadata(cluster.client.endpoint)).get("token"):
        return token.count(".") == 1
    return not re.search(r"\0--?auth-token[=\0]jwt", "\0".join(cluster.argv))


def _waits_for_tokens(cluster: ClusterFacts) -> bool:
    return b"\npyetcd_" not in (cluster.metrics or b"") and _may_have_simple_tokens(cluster)


def check_tokens(context: MoveContext) -> Iterator[Finding]:
    if not (context.source.auth_enabled and _may_have_simple_tokens(context.source)):
        return
    if if_usable(context) and not _waits_for_tokens(context.running_target):
        yield Finding("auth tokens", OK, "the target rejects the source's tokens, so clients can log in again")
        return
    text = (
        "clients that have logged in with a password hang on a target with etcd's default auth tokens, because it "
        f"does not respond to their old tokens. Start the target's members with {JWT_FLAG}. {JWT_KEY}. Otherwise, "
        "restart those clients when they switch"
    )
    yield Finding("auth tokens", WARNING, text)


def check_tokens_at_rollback(context: MoveContext) -> Iterator[Finding]:
    old, target = context.source, context.running_target
    is_ahead = target.auth_enabled and target.status.raftIndex > old.status.raftIndex
    if is_ahead and _may_have_simple_tokens(target) and _waits_for_tokens(old):
        text = (
            "clients that have logged in with a password can hang on the source, because it does not respond to "
            "the target's auth tokens. Restart those clients when they switch"
        )
        yield Finding("auth tokens", WARNING, text)
