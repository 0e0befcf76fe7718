"""The cluster or single node under test."""

from __future__ import annotations

import os
import shutil
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import TypeVar

import grpc
from pyetcd.launch.program import NotReady

from ...targets.server_process import START_SECONDS
from .node import Node
from .provisioning import MemberSandbox

RECOVERY_TIMEOUT = START_SECONDS  # a member may need to receive a snapshot
USUAL_LOAD = 5  # the load average per CPU of a hunt with background load
POLL_SECONDS = 0.05
Result = TypeVar("Result")


class Cluster:
    """The cluster under test, with one member for each server command.

    Methods that wait raise NotReady if a member exits or stays unresponsive.
    """

    def __init__(self, commands: Sequence[str | Sequence[str]], sandboxes: Sequence[MemberSandbox]) -> None:
        self.nodes = list(map(Node, commands, sandboxes))

    def start(self) -> None:
        for node in self.nodes:
            node.configure("new", self.nodes)
            node.launch()
        self.wait_for_all()

    def close(self) -> None:
        """Stop all members and delete their data."""
        for node in self.nodes:
            node.close()

    def save(self, folder: Path) -> None:
        """Kill all members, and copy their log files and data directories to ``folder``."""
        for node in self.nodes:
            node.kill()
        for node in self.nodes:
            shutil.copy(node.log, folder / f"{node.name}.log")
            if node.data_dir.exists():
                shutil.copytree(node.data_dir, folder / f"{node.name}-data")

    @property
    def election_seconds(self) -> float:
        """The longest election timeout of the members."""
        return max(node.election_seconds for node in self.nodes)

    def others(self, node: Node) -> list[Node]:
        return [other for other in self.nodes if other is not node]

    def check_running(self) -> None:
        for node in self.nodes:
            node.check_running()

    def retry(self, call: Callable[[], Result | None], problem: str) -> Result:
        """Call ``call`` repeatedly until it returns a value other than None, and return that value.

        gRPC errors are retried too. After a timeout, the method raises NotReady with the message ``problem``.
        """
        started_at, timeout, last_error = time.monotonic(), RECOVERY_TIMEOUT, ""
        while time.monotonic() < started_at + timeout:
            timeout = max(timeout, RECOVERY_TIMEOUT * _load_factor())
            self.check_running()
            try:
                if (result := call()) is not None:
                    return result
            except grpc.RpcError as error:
                last_error = error.details() or ""
            time.sleep(POLL_SECONDS)
        raise NotReady(f"{problem} for {timeout:.0f} s", last_error)

    def wait_for_all(self) -> None:
        for node in self.nodes:
            self.wait_for(node)

    def wait_for(self, node: Node) -> int:
        """Wait until a linearizable read succeeds on the member ``node``, and return the revision in the response."""
        header = self.retry(node.get, f"member {node.name} did not serve a read").header
        node.id = header.member_id
        return header.revision

    def leader(self, exclude: Node | None = None) -> Node:
        """Wait until a member other than ``exclude`` reports itself as the leader, and return that member.

        If the servers do not report member IDs, return the first member.
        """
        nodes = [node for node in self.nodes if node is not exclude]
        if len(nodes) == 1 or not any(node.id for node in nodes):
            return nodes[0]
        return self.retry(lambda: next(filter(_is_leader, nodes), None), "the cluster had no leader")


def _load_factor() -> float:
    """Return how busy the machine is, where 1.0 is the load that this test normally causes.

    ``Cluster.retry`` extends its timeout by this factor, so that it does not mistake a slow member for a dead one.
    """
    return os.getloadavg()[0] / (os.cpu_count() or 1) / USUAL_LOAD


def _is_leader(node: Node) -> bool:
    with suppress(grpc.RpcError):
        return node.status().leader == node.id
    return False
