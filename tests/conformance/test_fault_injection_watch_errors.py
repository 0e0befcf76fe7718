"""``hunt`` reports the errors that its watchers get before the first fault."""

from contextlib import closing
from unittest.mock import MagicMock, Mock

import grpc
import pytest
from pyetcd.conformance.fault_injection import workload as workloads
from pyetcd.conformance.stress.workload import WorkloadConfig


@pytest.mark.parametrize(
    ("code", "expected"), [("INTERNAL", ["watch failed with Internal a planted failure"]), ("UNAVAILABLE", [])]
)
def test_watch_error_is_unexpected_unless_it_is_transient(code, expected, monkeypatch):
    error = grpc.RpcError()
    error.code, error.details = lambda: grpc.StatusCode[code], lambda: "a planted failure"
    connection = MagicMock()
    connection.channel.stream_stream.return_value.return_value.__iter__.side_effect = error
    monkeypatch.setattr(workloads, "FailoverClient", Mock(return_value=connection))

    def run_one_stream(run, *arguments):
        connection.next_endpoint = run.__self__.cancel
        run(*arguments)

    monkeypatch.setattr(workloads, "_start_thread", run_one_stream)
    node = Mock()
    with closing(workloads.Workload(Mock(nodes=[node], wait_for=lambda _: 1), WorkloadConfig(clients=0))) as workload:
        workload.watch("all keys", node, 2)
        assert workload.unexpected_errors() == expected
