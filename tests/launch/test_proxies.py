"""Starting processes in an environment that configures a proxy."""

from __future__ import annotations

import sys

import pytest

from pyetcd.launch.etcd_process import EtcdProcess
from pyetcd.launch.proxies import exceptions

LOCAL = "localhost,127.0.0.1,::1"


@pytest.mark.parametrize(
    ("environment", "added"),
    [
        ({}, {}),
        ({"http_proxy": "", "no_proxy": "a"}, {}),
        ({"http_proxy": "p"}, {"no_proxy": LOCAL}),
        ({"HTTPS_PROXY": "p", "NO_PROXY": "a"}, {"no_proxy": f"a,{LOCAL}", "NO_PROXY": f"a,{LOCAL}"}),
        ({"grpc_proxy": "p", "no_grpc_proxy": "b"}, {"no_proxy": LOCAL, "no_grpc_proxy": f"b,{LOCAL}"}),
        ({"http_proxy": "p", "no_proxy": "*"}, {}),
    ],
)
def test_localhost_is_added_to_the_no_proxy_variable_when_a_proxy_is_set(
    environment: dict[str, str], added: dict[str, str]
) -> None:
    assert exceptions(environment) == added


def test_child_process_has_localhost_in_its_no_proxy_environment_variable(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("http_proxy", "http://proxy.example")
    monkeypatch.delenv("no_proxy", raising=False)
    monkeypatch.delenv("NO_PROXY", raising=False)
    tells = EtcdProcess([sys.executable, "-c", "import os; print(os.environ['no_proxy'])"])
    tells.launch()
    assert tells.process is not None and tells.process.wait(60) == 0
    assert tells.log_text().strip() == LOCAL
    tells.close()
