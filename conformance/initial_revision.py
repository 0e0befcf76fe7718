"""Check the revision of the untouched store, which the cases do not see because they shift all revisions."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

import grpc
from pyetcd.pb.rpc_pb2 import RangeRequest, RangeResponse

from .case_format.case import Case
from .targets.target import RemoteTarget, Target
from .wire.probe_endpoint import call_rpc

NAME, INITIAL_REVISION, FIRST_WRITE = "start/revision", "initial_revision", "first_write"
START_CASE = Case(Path(NAME), NAME, "The store's first revisions are valid", {}, [], [])
_READS = (
    RangeRequest(key=b"/registry/health", limit=1),
    RangeRequest(key=b"/registry/namespaces/", range_end=b"/registry/namespaces0", limit=1),
)


def initial_violations(channel: grpc.Channel) -> dict[str, str]:
    """Read from a server before the first write, and return the violations by guarantee."""
    for request in _READS:
        with suppress(grpc.RpcError):  # The tests send these requests too, and report the error.
            if (revision := call_rpc(channel, "KV/Range", request, RangeResponse).header.revision) < 1:
                text = f"a read returned revision {revision}, but even an empty store must have revision 1 or higher"
                return {INITIAL_REVISION: text}
    return {}


def first_write_violations(target: Target) -> dict[str, str]:
    """Check the put and the deletion that precede the first test on a running server."""
    if not (isinstance(target, RemoteTarget) and target.external and target.external.first_mapping):
        return {}
    before, after = (
        each.revision + 1 for each in (target.external.preflight.probe.mapping, target.external.first_mapping)
    )
    text = f"two writes took the store from revision {before} to {after}, but each write needs a new revision"
    return {FIRST_WRITE: text} if after < before + 2 else {}
