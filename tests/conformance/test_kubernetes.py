"""Servers built only for Kubernetes have their own flags, few RPCs and only the fields that Kubernetes reads."""

from __future__ import annotations

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import grpc
import pytest
from pyetcd.conformance.case_format.id_mapping import scalar_fields
from pyetcd.conformance.case_format.schema import rpc_for
from pyetcd.conformance.cli import main
from pyetcd.conformance.wire.client import connect

from pyetcd.testing import Etcd
from tests.conformance.server_commands import placeholder_command

CALLS = ("KV.Range", "KV.Put", "KV.Txn", "Maintenance.Status", "Cluster.MemberList")


class Limited(grpc.GenericRpcHandler):  # type: ignore[misc]
    """A proxy that forwards only the RPCs in CALLS, and clears the ``dropped`` numeric fields in the responses."""

    url = ""

    def __init__(self, channel: grpc.Channel) -> None:
        self._channel, self.dropped = channel, {"cluster_id", "member_id", "raft_term", "version"}

    def service(self, details: grpc.HandlerCallDetails) -> grpc.RpcMethodHandler:
        name = details.method.removeprefix("/etcdserverpb.").replace("/", ".")
        return grpc.unary_unary_rpc_method_handler(partial(self._answer, name))

    def _answer(self, name: str, request: bytes, context: grpc.ServicerContext) -> bytes:
        if name not in CALLS:
            context.abort(grpc.StatusCode.UNKNOWN, f"{name} is not supported")
        response = rpc_for(name).response.FromString(self._channel.unary_unary(rpc_for(name).path)(request))
        for holder, field, value in scalar_fields(response):
            if field.name in self.dropped and isinstance(value, int):
                holder.ClearField(field.name)
        return response.SerializeToString()


@pytest.fixture
def limited() -> Iterator[Limited]:
    with Etcd() as etcd, connect(etcd.endpoint) as channel, ThreadPoolExecutor(2) as pool:
        handler = Limited(channel)
        server = grpc.server(pool, [handler])
        handler.url = f"http://127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}"
        server.start()
        yield handler
        server.stop(None).wait()


def test_comparison_ignores_response_fields_that_kubernetes_does_not_read(
    limited: Limited, capsys: pytest.CaptureFixture[str]
) -> None:
    status = main(["run", "--endpoint", limited.url, "--only=txn", "--only=kubernetes/list_pages"])
    output = capsys.readouterr().err
    assert status == 0 and "the store is empty" in output, output
    assert "skipped because Kubernetes does not send these requests" in output


def test_report_shows_how_a_difference_affects_kubernetes_and_how_to_reproduce_it(
    limited: Limited, tmp_path: Path
) -> None:
    limited.dropped.add("more")
    assert main(["run", "--endpoint", limited.url, "--only=kubernetes/list_pages", f"--html={tmp_path}/page"]) == 1
    page = (tmp_path / "page").read_text("utf-8")
    assert (
        "A get or list can return wrong" in page and f"{limited.url} --kubernetes --only kubernetes/list_pages" in page
    )


@pytest.mark.all
def test_runner_skips_cases_that_need_etcd_flags_if_the_server_command_has_placeholders(
    capsys: pytest.CaptureFixture[str],
) -> None:
    """The runner can still restart such a server."""
    assert main(["run", "--server", placeholder_command(), "--only=kubernetes/restart", "--only=kv/quota"]) == 0
    assert "so it requires a --server command without placeholders: 1 case" in capsys.readouterr().err
