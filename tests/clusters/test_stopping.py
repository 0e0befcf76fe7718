"""No write fails during a leadership transfer, whether a request or a signal triggers it."""

from __future__ import annotations

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from threading import Event

import grpc
import pytest

from pyetcd.pb import rpc_pb2 as rpc
from tests.clusters.cluster import Cluster, eventually

WRITES = 50  # before and after each change


class Writer:
    """Writes to one member until a write fails. ``acknowledged`` counts the successful writes."""

    def __init__(self, endpoint: str, stop: Event) -> None:
        self.acknowledged = 0
        self.refused = ""
        self._endpoint = endpoint
        self._stop = stop

    def run(self) -> None:
        with grpc.insecure_channel(self._endpoint) as channel:
            put = channel.unary_unary("/etcdserverpb.KV/Put", rpc.PutRequest.SerializeToString, bytes)
            while not self._stop.is_set():
                try:
                    put(rpc.PutRequest(key=b"key"), timeout=60)
                except grpc.RpcError as error:
                    self.refused = error.details()
                    return
                self.acknowledged += 1


@contextmanager
def writing(cluster: Cluster, names: list[str]) -> Iterator[list[Writer]]:
    """Run two writers against each of these members, and assert that no write fails."""
    stop = Event()
    writers = [Writer(cluster.members[name].endpoint, stop) for name in names * 2]
    with ThreadPoolExecutor(len(writers)) as pool:
        runs = [pool.submit(writer.run) for writer in writers]
        try:
            yield writers
        finally:
            stop.set()
    for run in runs:
        run.result()
    assert [writer.refused for writer in writers] == [""] * len(writers)


def go_on(writers: list[Writer]) -> None:
    """Wait until each writer has completed WRITES more writes or has failed."""
    wanted = [writer.acknowledged + WRITES for writer in writers]
    eventually(lambda: all(w.refused or w.acknowledged >= goal for w, goal in zip(writers, wanted, strict=True)))


@pytest.mark.all
def test_all_writes_succeed_during_a_leadership_transfer(tmp_path: Path) -> None:
    with Cluster("ppp", tmp_path) as cluster, writing(cluster, list(cluster.members)) as writers:
        for name in "abcab":
            go_on(writers)
            if cluster.leader() != name:
                cluster.move_leader(name)
        go_on(writers)


@pytest.mark.all
def test_all_writes_sent_to_followers_succeed_while_the_leader_shuts_down(tmp_path: Path) -> None:
    with Cluster("ppp", tmp_path) as cluster:
        leader = cluster.leader()
        rest = [name for name in cluster.members if name != leader]
        with writing(cluster, rest) as writers:
            go_on(writers)
            assert cluster.members[leader].stop() == -15
            go_on(writers)
        log = cluster.members[leader].log.read_text()
        assert "leadership transfer starting" in log and "leadership transfer finished" in log
