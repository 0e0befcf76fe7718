"""A candidate with a planted fault: upstream etcd behind a proxy that changes its behavior.

usage: python -m tests.compat.replay.planted_server FAULT DATA PORT
"""

from __future__ import annotations

import os
import sys
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import grpc
from pyetcd.conformance.case_format.schema import RPCS

from pyetcd.pb import rpc_pb2 as rpc
from tests.conformance.planted.bugs import BUGS
from tests.conformance.tampering_proxy import TamperingHandler
from tests.servers import UPSTREAM_ETCD, Server


def without_event(key: bytes) -> Callable[[bytes], bytes]:
    def change(body: bytes) -> bytes:
        response = rpc.WatchResponse.FromString(body)
        kept = [event for event in response.events if event.kv.key != key]
        response.ClearField("events")
        response.events.extend(kept)
        return response.SerializeToString()

    return change


CHANGES = {
    "lost-event": {"Watch.Watch": without_event(b"/shop/large")},
    "lost-last-event": {"Watch.Watch": without_event(b"/shop/last")},
    "detached-keys": {"Lease.LeaseTimeToLive": lambda _: b""},
    "extra-lease-key": {
        "Lease.LeaseTimeToLive": lambda body: body + rpc.LeaseTimeToLiveResponse(keys=[b"/pods/a"]).SerializeToString()
    },
    "crash": {"KV.DeleteRange": lambda _: os._exit(3)},
}


class Handler(TamperingHandler):
    """Also lacks the RPC that is named by a fault of the form ``without:RPC``."""

    def __init__(self, address: str, fault: str) -> None:
        super().__init__(address, CHANGES.get(fault, {}), {}, [BUGS[fault].bug] if fault in BUGS else [])
        self._missing = RPCS[fault.removeprefix("without:")].path if fault.startswith("without:") else ""

    def service(self, details: grpc.HandlerCallDetails) -> grpc.RpcMethodHandler | None:
        return None if details.method == self._missing else super().service(details)


def main(fault: str, data: str, port: str) -> None:
    etcd = Server(UPSTREAM_ETCD, Path(data).with_name("planted"), [f"--data-dir={data}", "--unsafe-no-fsync"])
    etcd.start()
    server = grpc.server(ThreadPoolExecutor(16), [Handler(etcd.endpoint, fault)])
    server.add_insecure_port(f"127.0.0.1:{port}")
    server.start()
    server.wait_for_termination()


if __name__ == "__main__":
    main(*sys.argv[1:])
