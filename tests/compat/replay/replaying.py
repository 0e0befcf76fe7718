"""Run ``pyetcd compat replay``, and send the requests that a test records."""

from __future__ import annotations

import json
import shlex
import subprocess
import sys
from pathlib import Path
from typing import Any

import grpc
from pyetcd.compat.traffic_analysis.decoded_call import decode_response
from pyetcd.conformance.case_format.schema import RPCS
from pyetcd.conformance.wire.client import Call

from pyetcd.launch.etcd_process import PYETCD
from pyetcd.pb import rpc_pb2 as rpc
from tests.clusters.raw_requests import Connection
from tests.upstream_tools import ROOT


def replay(directory: Path, *flags: str) -> tuple[int, dict[str, Any]]:
    """Return the exit status and the JSON report of a replay."""
    done = subprocess.run([*PYETCD, "compat", "replay", directory, "--json", *flags], capture_output=True, text=True)
    assert done.stdout, done.stderr
    return done.returncode, json.loads(done.stdout)


def planted(fault: str) -> str:
    command = ["env", f"PYTHONPATH={ROOT}", sys.executable, "-m", "tests.compat.replay.planted_server", fault]
    return f"--server={shlex.join(command)} {{data}} {{port}}"


def differing_fields(report: dict[str, Any]) -> set[str]:
    return {f"{each['rpc']} {each['field']}" for each in report["differences"]}


class RawClient(Connection):
    """Sends requests by the short name of their RPC. A failed request raises grpc.RpcError."""

    def __init__(self, endpoint: str, user_agent: str = "test") -> None:
        super().__init__(endpoint, options=[("grpc.primary_user_agent", user_agent)])

    def __call__(self, rpc_name: str, timeout: float = 60, **fields: Any) -> Any:
        method = RPCS[rpc_name]
        call = self.channel.unary_stream(method.path)
        body = method.request(**fields).SerializeToString()
        return decode_response(rpc_name, b"".join(call(body, timeout=timeout, metadata=self.metadata)))

    def error(self, rpc_name: str, **fields: Any) -> str:
        """Send a request that must fail, and return the error message."""
        try:
            self(rpc_name, **fields)
        except grpc.RpcError as error:
            return error.details()
        raise AssertionError(f"{rpc_name} succeeded")

    def log_in(self, name: str, password: str) -> None:
        self.metadata = [("token", self("Auth.Authenticate", name=name, password=password).token)]

    def watch(self) -> WatchStream:
        return WatchStream(Call(self.channel, RPCS["Watch.Watch"], None, self.metadata, None, False))


class WatchStream:
    def __init__(self, call: Call) -> None:
        self.call = call

    def send(self, **fields: Any) -> None:
        self.call.send(rpc.WatchRequest(**fields).SerializeToString())

    def receive(self) -> rpc.WatchResponse:
        body = self.call.next(60)
        assert body is not None, self.call.status
        return rpc.WatchResponse.FromString(body)

    def create(self, **fields: Any) -> rpc.WatchResponse:
        self.send(create_request=fields)
        return self.receive()

    def receive_through(self, revision: int) -> None:
        while not any(event.kv.mod_revision >= revision for event in self.receive().events):
            pass
