"""A member that exceeds its quota raises an alarm. All members reject writes until the alarm is disarmed."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from tests.clusters.cluster import Cluster, eventually
from tests.logs import wait_for_log
from tests.servers import etcdctl

pytestmark = pytest.mark.all

LARGE = "x" * 100_000


@pytest.mark.parametrize("kinds", ["ooo", "ppp"])
def test_quota_exceeded_on_one_member_blocks_writes_on_all(kinds: str, tmp_path: Path) -> None:
    cluster = Cluster(kinds, tmp_path)
    small = cluster.members["b"]
    small.flags = (*small.flags, "--quota-backend-bytes=1000000")
    with cluster:
        id = int(cluster.id_of("b"), 16)

        def write(name: str, key: str) -> bytes:
            return etcdctl(cluster.members[name].endpoint, "put", key, stdin=LARGE).stderr

        keys = iter(range(1000))

        def next_write_exceeds_quota() -> bool:
            """Member b logs every write that exceeds its quota until the alarm is active, so b must not lag."""
            write("a", f"key/{next(keys)}")
            cluster.ask("b", "get", "absent")  # a linearizable read waits until b has applied the write
            return "message exceeded backend quota" in small.log.read_text()

        eventually(next_write_exceeds_quota)
        assert eventually(lambda: cluster.ask("c", "alarm", "list")).split() == [f"memberID:{id}", "alarm:NOSPACE"]
        (line,) = wait_for_log(small, "message exceeded backend quota")
        shown = {name: value for name, value in json.loads(line).items() if name not in ("ts", "caller")}
        assert shown == {
            "level": "warn",
            "msg": "message exceeded backend quota; raising alarm",
            "quota-size-bytes": 1_000_000,
            "quota-size": "1.0 MB",
            "error": "etcdserver: no space",
        }
        for name in cluster.members:
            assert b"etcdserver: mvcc: database space exceeded" in write(name, "refused")
        cluster.ask("a", "del", "--prefix", "key/")
        cluster.ask("c", "alarm", "disarm")
        assert cluster.ask("b", "alarm", "list") == ""
        assert write("a", "key") == b""
        assert eventually(cluster.in_step)
