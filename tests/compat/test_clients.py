"""Third-party clients behave the same on etcd and pyetcd. These are the fast ones, and `make compat` runs all."""

from __future__ import annotations

import shlex

import pytest
from pyetcd.compat.client_catalog import select
from pyetcd.compat.result_types import Client, Verdict
from pyetcd.compat.runner import Commands, run_client

from tests.servers import command_under_test
from tests.upstream_tools import are_tools_required, require_tool

CLIENTS = [
    pytest.param(client, id=client.name, marks=pytest.mark.release if client.name == "etcdctl_3_7" else ())
    for client in select([], fast=True)
]


@pytest.mark.all
@pytest.mark.parametrize("client", CLIENTS)
def test_third_party_client_behaves_the_same_on_etcd_and_pyetcd(client: Client) -> None:
    official = require_tool("etcd")
    row = run_client(client, Commands(shlex.quote(str(official)), shlex.join(command_under_test()), official.parent))
    if not row.ran and not are_tools_required():
        pytest.skip(f"{client.name}: {row.cells[0].note}")
    assert {cell.feature: cell.note for cell in row.cells if cell.verdict is Verdict.NOT_RUN} == {}
    differing = {cell.feature: (cell.official, cell.ours) for cell in row.cells if cell.verdict is not Verdict.SAME}
    assert differing == {}
