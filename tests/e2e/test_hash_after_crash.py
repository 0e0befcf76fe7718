"""After kill -9, HashKV returns the same results as upstream etcd across the next two restarts."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import grpc
import pytest

from tests.clusters.raw_requests import KeyValueClient
from tests.servers import UPSTREAM_ETCD, Server, command_under_test
from tests.upstream_tools import require_tool

Hashes = dict[int, tuple[int, ...] | str]


@pytest.fixture
def servers(tmp_path: Path) -> Iterator[list[Server]]:
    require_tool("etcd")
    both = [Server(UPSTREAM_ETCD, tmp_path / "official"), Server(command_under_test(), tmp_path / "ours")]
    try:
        for server in both:
            server.start()
        yield both
    finally:
        for server in both:
            server.kill()


class Client(KeyValueClient):
    """A client that writes a history and reads its hashes."""

    def __init__(self, server: Server) -> None:
        super().__init__(server.endpoint, wait_for_ready=True)

    def hash(self, revision: int) -> tuple[int, ...] | str:
        try:
            found = self.hash_kv(revision)
        except grpc.RpcError as refused:
            return f"{refused.code()} {refused.details()}"
        return found.hash, found.compact_revision, found.hash_revision, found.header.revision

    def write(self, count: int) -> int:
        """Write, overwrite and delete keys. Return the resulting revision."""
        for number in range(count):
            self.put(b"k%d" % (number % 7), b"%d" % number)
            if number % 5 == 4:
                self.delete(b"k%d" % (number % 7))
        return self.put(b"last", b"")

    def hashes(self) -> Hashes:
        """Return the HashKV result for every revision."""
        revision = self.put(b"last", b"")
        return {each: self.hash(each) for each in range(revision + 1)}


def first_run(client: Client) -> list[Hashes]:
    revision = client.write(30)
    client.compact(revision - 20)
    client.write(10)
    client.compact(revision)
    client.compact(revision + 3)
    return [client.hashes()]


def next_run(client: Client) -> list[Hashes]:
    """Return the hashes before and after a new compaction."""
    found = client.hashes()
    client.compact(client.write(5) - 4)
    return [found, client.hashes()]


@pytest.mark.all
def test_hashkv_matches_etcd_after_repeated_crashes(servers: list[Server]) -> None:
    for run in (first_run, next_run, next_run):
        official, ours = (run(Client(server)) for server in servers)
        assert ours == official
        for server in servers:
            server.kill()
            server.start()
