"""Serves ``/debug/vars``, which shows a few process variables in the format of Go's expvar."""

from __future__ import annotations

import json
import resource
import sys
from collections.abc import Mapping
from typing import Any, Protocol

from pyetcd.api.http.response_writer import Done, Handler, Request, Response, method_not_allowed
from pyetcd.command_line.redact_args import without_secrets


class RaftSource(Protocol):
    def raft_status(self) -> Mapping[str, Any]:
        """Return the Raft status, with the field names and values of etcd's ``raft.status``."""


def variables_handler(raft: RaftSource) -> Handler:
    """Return the handler for ``/debug/vars``, which shows one expvar variable per line, sorted by name.

    Go's ``memstats`` is omitted, because it has no equivalent in pyetcd.
    """

    def handle(request: Request, done: Done) -> None:
        if request.method != "GET":
            done(method_not_allowed())
            return
        variables: dict[str, object] = {
            "cmdline": without_secrets(sys.argv),
            "file_descriptor_limit": resource.getrlimit(resource.RLIMIT_NOFILE)[0],
            "raft.status": raft.raft_status(),
        }
        lines = ",\n".join(f"{json.dumps(name)}: {_compact(value)}" for name, value in variables.items())
        done(Response(200, f"{{\n{lines}\n}}\n".encode(), {"Content-Type": "application/json; charset=utf-8"}))

    return handle


def _compact(value: object) -> str:
    return json.dumps(value, separators=(",", ":"))
