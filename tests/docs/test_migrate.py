"""The way of docs/guides/migration/replication.md, there and back and for good, from an official member."""

from __future__ import annotations

import re
from collections import defaultdict
from pathlib import Path

from pyetcd.launch.etcd_process import EtcdProcess
from pyetcd.launch.ports import free_port
from tests.docs.test_operations import run
from tests.docs.test_start import SERVER, STARTED
from tests.pages import blocks
from tests.peers import need
from tests.servers import OFFICIAL


def test_there_and_back_and_for_good(tmp_path: Path) -> None:
    need("etcd")
    with EtcdProcess(OFFICIAL, tmp_path / "old") as old:
        ports = defaultdict(free_port, {"2379": int(old.endpoint.rpartition(":")[2])})
        (text,) = blocks("guides/migration/replication.md", "sh")
        text = re.sub(r"(?<=127\.0\.0\.1:)\d+", lambda port: str(ports[port[0]]), text)
        key = f"etcdctl --endpoints=127.0.0.1:{ports['4379']}"
        told = run(f"{SERVER.sub(STARTED, text)}\n{key} put a 1\n{key} get a --print-value-only", tmp_path)
    assert "\npossible\n" in told and "\npassed: True\n" in told and told.endswith("OK\n1\n")
