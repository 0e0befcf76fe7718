"""A member takes over the client address of a removed member until a member with that address is added again."""

from __future__ import annotations

import shutil
import socket
from pathlib import Path

import pytest

from tests.clusters.cluster import Cluster, eventually

pytestmark = pytest.mark.all


def test_member_serves_the_client_url_of_a_removed_member_until_a_replacement_is_added(tmp_path: Path) -> None:
    cluster = Cluster("ppp", tmp_path)
    old, heir = cluster.members["a"], cluster.members["b"]
    heir.flags += (f"--inherited-client-urls=http://{old.endpoint}", f"--inherited-from={cluster.peer_url('a')}")
    with cluster:
        own, heirs = cluster.id_of("a"), cluster.id_of("b")
        old.kill()
        heir.restart()  # the member checks the inherited address before it serves clients
        assert not _listens(old.client_port), "the address must not be inherited from a member that is only down"

        eventually(lambda: cluster.is_done("c", "member", "remove", own))
        eventually(lambda: cluster.is_done("a", "put", "key", "value"))
        assert cluster.id_of("a") == heirs

        shutil.rmtree(old.data_dir)
        eventually(lambda: cluster.is_done("c", "member", "add", "a", f"--peer-urls={cluster.peer_url('a')}"))
        eventually(lambda: not _listens(old.client_port))
        old.flags += ("--initial-cluster-state=existing",)
        old.start()
        assert cluster.ask("a", "get", "key", "--print-value-only") == "value"
        assert cluster.id_of("a") not in (own, heirs)


def _listens(port: int) -> bool:
    with socket.socket() as client:
        return client.connect_ex(("127.0.0.1", port)) == 0
