"""Run the procedure of docs/guides/kubernetes.md with a real API server."""

from __future__ import annotations

import shlex
from pathlib import Path

import pytest

from pyetcd.launch.ports import free_port
from tests.backup.programs import from_conda
from tests.docs.shell import commands, run_on_free_ports


@pytest.mark.all
def test_kubectl_can_store_an_object_if_the_kubernetes_api_server_uses_pyetcd(tmp_path: Path) -> None:
    programs = from_conda("kube-apiserver").parent
    port = free_port()
    setup = f"export HOME=$PWD PATH=$PATH:{shlex.quote(str(programs))} port={port}\n"
    script = commands("guides/kubernetes.md", "Try an API server on your machine").replace("6443", "$port")
    assert run_on_free_ports(setup + script, tmp_path).endswith("configmap/greeting created\nhello\n")
