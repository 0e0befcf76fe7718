"""Run the command of deploy/etcd-proxy.service without systemd."""

from __future__ import annotations

import configparser

import pytest

from pyetcd.client import Client
from pyetcd.testing import Etcd
from tests.migrate.held_clients.holding_proxy import SCRIPT, HoldingProxy


@pytest.mark.all
def test_command_of_the_unit_serves_clients_and_saves_its_route_in_the_state_directory(tmp_path):
    unit = configparser.ConfigParser()
    unit.read(SCRIPT.with_name("etcd-proxy.service"))
    program, *words, variable = unit["Service"]["ExecStart"].split()
    assert program.endswith(f"/{SCRIPT.name}") and variable == "$ETCD_PROXY_OPTIONS"

    class Service(HoldingProxy):
        def arguments(self):
            moved = [word.replace("/var/lib", str(tmp_path)) for word in words]
            return [*self.command, *moved, f"--listen={self.endpoint}", *self.flags]

    with Etcd() as etcd, Service(etcd.endpoint, tmp_path) as proxy, Client(proxy.endpoint, timeout=60) as client:
        client.put("a", "1")
        assert (tmp_path / unit["Service"]["StateDirectory"] / "route").read_text() == f"{etcd.endpoint}\n"
