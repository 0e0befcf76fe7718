"""A member with an emptied disk fails to start and prints working recovery steps. The other members keep serving."""

from __future__ import annotations

import re
import shlex
import shutil
from pathlib import Path

import pytest

from tests.clusters.cluster import Cluster, eventually
from tests.servers import NotReady, Server, etcdctl
from tests.upstream_tools import require_tool
from tests.variants import further


@pytest.mark.all
@pytest.mark.parametrize(
    ("kinds", "state"),
    [("ppp", "new"), further("ppp", "existing"), further("oop", "new"), ("oop", "existing"), ("ppo", "new")],
)
def test_member_whose_data_was_erased_fails_to_start_until_it_is_added_to_the_cluster_again(
    kinds: str, state: str, tmp_path: Path
) -> None:
    with Cluster(kinds, tmp_path) as cluster:
        cluster.ask("a", "put", "key", "value")
        emptied = cluster.members.pop("c")
        emptied.kill()
        shutil.rmtree(emptied.data_dir)
        emptied.flags = (*emptied.flags, f"--initial-cluster-state={state}")
        for _ in range(2):
            refusal = eventually(lambda: refused(emptied))
        cluster.leader()  # the emptied member may have been the leader
        cluster.ask("b", "put", "key", "value")
        if kinds[2] == "p":
            follow_advice(refusal)
            cluster.members["c"] = emptied
            emptied.flags = (*emptied.flags, "--initial-cluster-state=existing")
            cluster.start("c")
            assert eventually(cluster.in_step)


def refused(emptied: Server) -> str:
    """Start the member and return its error, or "" if its requests to the other members timed out."""
    with pytest.raises(NotReady, match="exited with 1") as refusal:
        emptied.start()
    text = str(refusal.value)
    if "incompatible with current running cluster" in text:
        return ""
    assert "has already been bootstrapped" in text
    return text


def follow_advice(text: str) -> None:
    """Run the etcdctl commands that the error message suggests, exactly as printed."""
    commands = re.findall(r"`etcdctl (--endpoints=\S+ member .*?)`", text)
    assert [re.findall(r"member (\w+)", command)[0] for command in commands] == ["remove", "add"]
    require_tool("etcdctl")
    for command in commands:
        endpoints, *words = shlex.split(command)
        eventually(lambda e=endpoints, w=words: etcdctl(e.partition("=")[2], *w).returncode == 0)  # type: ignore[misc]
