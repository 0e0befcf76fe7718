"""Vary one thing that a correct server may choose, and check that ``run`` passes.

This is the opposite of the table in field_changes.py. Each variation names the entry of declared.toml that allows it.
"""

import io
from collections.abc import Callable
from contextlib import redirect_stderr
from itertools import count
from typing import NamedTuple

from pyetcd.conformance.case_format.id_mapping import field_kind, scalar_fields
from pyetcd.conformance.case_format.schema import RPCS

from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.pb.field_descriptors import is_repeated
from tests.conformance.planted.bugs import GRANT, WATCH, returns
from tests.conformance.planted.checkers import conformance
from tests.conformance.tampering_proxy import Bug

KUBERNETES, BOTH = ("kubernetes",), ("kubernetes", "full")
COMMON = ["kubernetes", "concurrent", "generated/kubernetes_storage_1", "generated/kubernetes_cache_1"]
CASES = {
    "kubernetes": [*COMMON, "generated/kubernetes_prefixes_1", "generated/kubernetes_history_1"],
    "full": [
        *COMMON,
        "lease/grant",
        "lease/time_to_live",
        "lock",
        "election/election",
        "kv/revisions",
        "watch/create_ids",
        "cluster/member_list",
        "auth/users",
        "generated/history_1",
    ],
}
REQUEST_IDS = {
    f"etcdserverpb.{name}": "lease"
    for name in ("PutRequest.lease", "LeaseRevokeRequest.ID", "LeaseTimeToLiveRequest.ID", "LeaseKeepAliveRequest.ID")
}
REQUEST_IDS |= {"etcdserverpb.AlarmRequest.memberID": "member_id", "etcdserverpb.WatchCancelRequest.watch_id": "watch"}


class Choice(NamedTuple):
    declared: str  # the beginning of an entry's ``what`` or ``path``
    profiles: tuple[str, ...]
    bugs: Callable[[], list[Bug]]


def everywhere(kind, to_client, to_etcd=None):
    """Return the changes that convert every nonzero value of a kind, such as "member_id" or "revision"."""

    def convert(change):
        def apply(message, _state=None):
            for parent, field, value in scalar_fields(message):
                if kind == REQUEST_IDS.get(field.full_name, field_kind(field)) and value and not is_repeated(field):
                    setattr(parent, field.name, change(value))

        return change and apply

    return [Bug(name, convert(to_etcd), convert(to_client)) for name in RPCS]


def ids(cluster, member):
    known = {}

    def rename(actual):
        known.setdefault(member, actual) if actual > 2**32 else None
        return member if actual == known.get(member) else actual

    return everywhere("cluster_id", lambda _: cluster) + everywhere("member_id", rename, lambda id: known.get(id, id))


def changing(kind):
    """Return the changes that give each header a new value. The member list of a correct server stays the same."""
    numbers = count(1)

    def apply(message, _state=None):
        for parent, field, value in scalar_fields(message):
            if field.full_name == f"etcdserverpb.ResponseHeader.{kind}" and value:
                setattr(parent, kind, next(numbers))

    return [Bug(name, None, apply) for name in RPCS]


def shifted_revisions(offset):
    def shift(sign):
        return lambda value: max(1, value + sign * offset) if 0 < value < 2**62 else value

    return everywhere("revision", shift(1), shift(-1))


def lease_ids(first, step=1):
    numbers, chosen, actual = count(first, step), {}, {}

    def choose(response, state):
        if not state["request"].ID:
            chosen[response.ID] = next(numbers)
            actual[chosen[response.ID]] = response.ID

    def release(_, state):
        actual.pop(state["request"].ID, None)

    converted = everywhere("lease", lambda id: chosen.get(id, id), lambda id: actual.get(id, id))
    return [Bug(GRANT, response=choose), *converted, Bug("Lease.LeaseRevoke", response=release)]


def watch_ids(first):
    def shift(response, _):
        response.watch_id += first * (response.watch_id >= 0)

    def restore(request):
        if request.HasField("cancel_request"):
            request.cancel_request.watch_id -= first

    return [Bug(WATCH, restore, shift)]


def member_name(name):
    return [returns("Cluster.MemberList", "members.name", lambda _: name)]


def version(text):
    return [returns("Maintenance.Status", "version", lambda _: text)]


def one_response_for_each_revision(response, _):
    parts = {}
    for event in response.events:
        parts.setdefault(event.kv.mod_revision, []).append(event)
    common = {"header": response.header, "watch_id": response.watch_id}
    return [rpc.WatchResponse(**common, events=events) for events in parts.values()] or None


def one_chunk_for_each_key(response, _):
    chunks = [rpc.RangeStreamResponse(range_response={"kvs": [pair]}) for pair in response.range_response.kvs]
    response.range_response.ClearField("kvs")
    return [*chunks, response]


def progress_after_events(response, state):
    if response.events and state["first_request"].create_request.progress_notify:
        header = rpc.ResponseHeader()
        header.CopyFrom(response.header)
        header.revision = response.events[-1].kv.mod_revision
        return [response, rpc.WatchResponse(header=header, watch_id=response.watch_id)]
    return None


def always_prev_kv(request):
    if request.HasField("create_request"):
        request.create_request.prev_kv = True


def no_object_versions(message, _):
    for parent, field, _ in scalar_fields(message):
        if field.full_name == "mvccpb.KeyValue.version" and parent.key != b"compact_rev_key":
            parent.ClearField("version")


def cancel_reason(response, _):
    if response.canceled:
        response.cancel_reason = "the watcher has ended"


def reverse_keys(response, _):
    response.keys.reverse()


def responses(names, change):
    return lambda: [Bug(name, response=change) for name in names.split()]


RUNNING, HEADERS, HIDDEN = "The first revision, the IDs", "The IDs and the Raft term", "The values of watch IDs"
CAPTURED, STATUS = "The Raft term and indexes of a cluster, and the values", "The response to Status"
CHOICES = {
    "ids-1-and-1": Choice(RUNNING, BOTH, lambda: ids(1, 1)),
    "ids-2-and-3": Choice(RUNNING, BOTH, lambda: ids(2, 3)),
    "ids-like-ttls": Choice(RUNNING, BOTH, lambda: ids(100, 3660)),
    "equal-long-ids": Choice(RUNNING, BOTH, lambda: ids(2**40, 2**40)),
    "largest-ids": Choice(RUNNING, BOTH, lambda: ids(2**64 - 1, 2**64 - 2)),
    "no-ids": Choice(HEADERS, KUBERNETES, lambda: ids(0, 0)),
    "changing-member-id": Choice(HEADERS, KUBERNETES, lambda: changing("member_id")),
    "member-named-root": Choice(RUNNING, BOTH, lambda: member_name("root")),
    "term-1": Choice(RUNNING, BOTH, lambda: everywhere("raft_term", lambda term: term - 1)),
    "high-term": Choice(RUNNING, BOTH, lambda: everywhere("raft_term", lambda term: term + 2**40)),
    "no-term": Choice(HEADERS, KUBERNETES, lambda: everywhere("raft_term", lambda _: 0)),
    "growing-term": Choice(HEADERS, KUBERNETES, lambda: changing("raft_term")),
    "high-first-revision": Choice(RUNNING, BOTH, lambda: shifted_revisions(2**50)),
    "other-patch-version": Choice("etcdserverpb.StatusResponse.version", BOTH, lambda: version("3.7.99-fork.1")),
    "old-version": Choice(STATUS, KUBERNETES, lambda: version("3.5.13")),
    "own-version": Choice(STATUS, KUBERNETES, lambda: version("my-server 1")),
    "no-version": Choice(STATUS, KUBERNETES, lambda: version("")),
    "database-size": Choice(
        "etcdserverpb.StatusResponse.dbSize", BOTH, lambda: [returns("Maintenance.Status", "dbSize")]
    ),
    "lease-ids-from-1": Choice(CAPTURED, KUBERNETES, lambda: lease_ids(1)),
    "lease-ids-from-100": Choice(CAPTURED, BOTH, lambda: lease_ids(100)),
    "negative-lease-ids": Choice(CAPTURED, BOTH, lambda: lease_ids(-2, -1)),
    "order-of-leased-keys": Choice(
        "etcdserverpb.LeaseTimeToLiveResponse.keys", BOTH, responses("Lease.LeaseTimeToLive", reverse_keys)
    ),
    "no-grant-revision": Choice(
        "The revision in the response to LeaseGrant", KUBERNETES, lambda: [returns(GRANT, "header.revision")]
    ),
    "watch-ids-from-1": Choice(HIDDEN, KUBERNETES, lambda: watch_ids(1)),
    "watch-ids-like-lease-ids": Choice(HIDDEN, KUBERNETES, lambda: watch_ids(1) + lease_ids(1)),
    "one-response-for-each-revision": Choice(HIDDEN, KUBERNETES, responses(WATCH, one_response_for_each_revision)),
    "one-chunk-for-each-key": Choice(HIDDEN, KUBERNETES, responses("KV.RangeStream", one_chunk_for_each_key)),
    "progress-after-events": Choice("Periodic progress notifications", BOTH, responses(WATCH, progress_after_events)),
    "unrequested-prev-kv": Choice("The lease in prev_kv", KUBERNETES, lambda: [Bug(WATCH, always_prev_kv)]),
    "no-key-versions": Choice(
        "Key versions", KUBERNETES, responses("KV.Range KV.RangeStream KV.Txn Watch.Watch", no_object_versions)
    ),
    "cancel-reason": Choice("The cancel reason", KUBERNETES, responses(WATCH, cancel_reason)),
}
TABLE = [(name, profile) for name, choice in CHOICES.items() for profile in choice.profiles]


def try_choice(row, cases=None):
    """Return "" if the run passes, or else its output."""
    name, profile = row
    options = [f"--only={each}" for each in cases or CASES[profile]]
    with redirect_stderr(io.StringIO()) as output:
        status = conformance(CHOICES[name].bugs(), "run", f"--{profile}", *options)
    return f"exit status {status}: {output.getvalue()[:1500]}" if status else ""
