"""The spans that a trace collector receives from upstream etcd and from pyetcd."""

from __future__ import annotations

import subprocess
import sys
import threading
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import grpc
import pytest

from tests.servers import UPSTREAM_ETCD, Server, command_under_test, etcdctl

pytest.importorskip("opentelemetry.sdk.trace", reason="the optional `tracing` dependencies are not installed")
pytest.importorskip("opentelemetry.exporter.otlp.proto.grpc.trace_exporter")

from opentelemetry.proto.collector.trace.v1 import trace_service_pb2 as service

from tests.upstream_tools import require_tool

pytestmark = pytest.mark.all

OF_OPERATIONS = {"range", "put", "delete_range", "txn", "compact", "lease_grant", "lease_revoke"}
TRACE, PARENT = "0af7651916cd43dd8448eb211c80319c", "b7ad6b7169203331"


class Collector:
    """An OTLP collector that listens on a free port."""

    def __init__(self) -> None:
        self.requests: list[Any] = []
        self._lock = threading.Lock()
        self._server = grpc.server(ThreadPoolExecutor(2))
        handler = grpc.unary_unary_rpc_method_handler(
            self._export,
            request_deserializer=service.ExportTraceServiceRequest.FromString,
            response_serializer=service.ExportTraceServiceResponse.SerializeToString,
        )
        name = "opentelemetry.proto.collector.trace.v1.TraceService"
        self._server.add_generic_rpc_handlers((grpc.method_handlers_generic_handler(name, {"Export": handler}),))
        self.port = self._server.add_insecure_port("127.0.0.1:0")
        self._server.start()

    def _export(self, request: Any, context: object) -> Any:
        with self._lock:
            self.requests.append(request)
        return service.ExportTraceServiceResponse()

    def spans(self) -> list[Any]:
        return [
            span
            for request in self.requests
            for resource in request.resource_spans
            for scope in resource.scope_spans
            for span in scope.spans
        ]

    def close(self) -> None:
        self._server.stop(None)


def traffic(server: Server) -> None:
    def ctl(*words: str, stdin: str | None = None) -> None:
        etcdctl(server.endpoint, *words, stdin=stdin)

    ctl("put", "op_key", "v")
    ctl("get", "a", "b", "--limit=3", "--keys-only")
    ctl("get", "a", "--prefix", "--count-only")
    ctl("txn", stdin='mod("cmp_key") = "0"\n\nput op_key v --lease=0\nget other\n\n\n')
    ctl("txn", stdin="\n\nget other\n\n\n")
    ctl("del", "op_key", "z")
    ctl("compact", "2", "--physical")
    ctl("lease", "grant", "100")
    ctl("lease", "revoke", "4d2")
    # Send one request that continues an existing trace.
    with grpc.insecure_channel(server.endpoint) as channel:
        get = channel.unary_unary("/etcdserverpb.KV/Range")
        get(b"\x0a\x06traced", metadata=[("traceparent", f"00-{TRACE}-{PARENT}-01")])


def run(folder: Path, command: tuple[str, ...], *flags: str) -> Collector:
    require_tool("etcdctl")
    collector = Collector()
    address = f"--distributed-tracing-address=127.0.0.1:{collector.port}"
    server = Server(command, folder, ("--enable-distributed-tracing", address, *flags))
    server.start()
    try:
        traffic(server)
    finally:
        server.stop()  # flushes the pending spans
        collector.close()
    return collector


@pytest.fixture(scope="module")
def collectors(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Collector, Collector]]:
    flags = "--distributed-tracing-sampling-rate=1000000", "--distributed-tracing-instance-id=one"
    official = run(tmp_path_factory.mktemp("official"), UPSTREAM_ETCD, *flags)
    yield official, run(tmp_path_factory.mktemp("ours"), command_under_test(), *flags)


def described(span: Any) -> tuple[str, str]:
    """Return the name and attributes of a span, without the random lease ID."""
    hidden = {"id"} if span.name == "lease_grant" else set()
    shown = {each.key: str(each.value).strip() for each in span.attributes if each.key not in hidden}
    return span.name, str(sorted(shown.items()))


def test_spans_of_kv_and_lease_operations_match_etcd(collectors: tuple[Collector, Collector]) -> None:
    official, ours = (
        Counter(described(span) for span in collector.spans() if span.name in OF_OPERATIONS) for collector in collectors
    )
    assert {name for name, _ in official} == OF_OPERATIONS
    assert ours == official


def test_grpc_spans_match_etcd(collectors: tuple[Collector, Collector]) -> None:
    official, ours = (
        Counter((span.name, span.kind) for span in collector.spans() if span.name.startswith("etcdserverpb."))
        for collector in collectors
    )
    assert ours == official and len(official) >= 7


def test_spans_continue_the_callers_trace(collectors: tuple[Collector, Collector]) -> None:
    for collector in collectors:
        traced = [span for span in collector.spans() if span.trace_id.hex() == TRACE]
        call = next(span for span in traced if span.name == "etcdserverpb.KV/Range")
        operation = next(span for span in traced if span.name == "range")
        assert call.parent_span_id.hex() == PARENT and operation.parent_span_id == call.span_id
        assert 0 < call.start_time_unix_nano <= call.end_time_unix_nano


def test_spans_carry_service_name_and_instance_id(collectors: tuple[Collector, Collector]) -> None:
    for collector in collectors:
        resource = collector.requests[0].resource_spans[0].resource
        named = {each.key: each.value.string_value for each in resource.attributes}
        assert (named["service.name"], named["service.instance.id"]) == ("etcd", "one")


def test_only_traces_started_by_the_client_are_exported_if_no_sampling_rate_is_set(tmp_path: Path) -> None:
    collector = run(tmp_path, command_under_test())
    assert {span.trace_id.hex() for span in collector.spans()} == {TRACE}


def test_unreachable_collector_blocks_neither_requests_nor_shutdown(tmp_path: Path) -> None:
    require_tool("etcdctl")
    flags = ("--enable-distributed-tracing", "--distributed-tracing-address=127.0.0.1:1")
    server = Server(command_under_test(), tmp_path, (*flags, "--distributed-tracing-sampling-rate=1000000"))
    server.start()
    assert etcdctl(server.endpoint, "put", "a", "b").returncode == 0
    server.stop()
    lines = server.log.read_text().splitlines()
    assert all(line.startswith("{") for line in lines), "standard error must contain only JSON log lines"
    assert '"msg":"closed etcd server"' in "".join(lines)


def test_missing_tracing_packages_are_reported_with_install_hint(tmp_path: Path) -> None:
    code = (
        "import sys; sys.modules['opentelemetry'] = None; from pyetcd.cli.main import main; "
        f"sys.exit(main(['--data-dir={tmp_path / 'd'}', '--enable-distributed-tracing']))"
    )
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, timeout=60)
    assert done.returncode == 1 and "pyetcd-server" not in done.stderr
    assert " opentelemetry-sdk opentelemetry-exporter-otlp-proto-grpc`" in done.stderr
