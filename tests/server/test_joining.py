"""As in etcd, ``--initial-cluster-state=existing`` never bootstraps a cluster in a directory without a member."""

from __future__ import annotations

import json
import signal
from collections.abc import Callable, Sequence
from pathlib import Path

import pytest

from pyetcd.consensus.rafthttp.http_client import HTTPResponse
from pyetcd.consensus.rafthttp.peer_client import PeerClient
from pyetcd.operations.config.command_line import parse_command_line
from pyetcd.operations.config.load import load_config
from pyetcd.operations.logs.logger import Logger, LogOutput
from pyetcd.server.joining import existing_cluster
from pyetcd.storage.data_directory import DataDirectory
from pyetcd.storage.wal import create_wal
from tests.servers import UPSTREAM_ETCD, NotReady, Server, command_under_test
from tests.upstream_tools import require_tool


def blank_log(data_dir: Path) -> None:
    """Create the files of a server that was killed before its first entry was on disk."""
    directory = DataDirectory(str(data_dir))
    create_wal(directory.wal, b"m")
    directory.close()


EMPTIED: dict[str, Callable[[Path], object]] = {
    "missing": lambda _: None,
    "empty": Path.mkdir,
    "an emptied member": lambda path: (path / "member").mkdir(parents=True),
    "only a lock": lambda path: DataDirectory(str(path)).close(),
}


@pytest.mark.parametrize("program", [UPSTREAM_ETCD, command_under_test()], ids=["official", "ours"])
@pytest.mark.parametrize("case", EMPTIED)
def test_joining_with_an_empty_data_directory_fails_if_there_is_no_cluster_to_join(
    case: str, program: Sequence[str], tmp_path: Path
) -> None:
    """The second attempt checks that the files left by the first attempt do not count as a member."""
    require_tool("etcd")
    server = Server(program, tmp_path, ["--initial-cluster-state=existing"])
    EMPTIED[case](server.data_dir)
    for _ in range(2):
        with pytest.raises(NotReady, match="exited with 1"):
            server.start()


def test_member_with_an_empty_wal_starts_as_a_new_member_and_needs_a_cluster_to_join(tmp_path: Path) -> None:
    server = Server(command_under_test(), tmp_path, ["--initial-cluster-state=existing"])
    blank_log(server.data_dir)
    with pytest.raises(NotReady, match="cannot fetch cluster info from peer urls"):
        server.start()
    server.flags = ()
    server.start()
    assert server.stop() == -signal.SIGTERM
    server.flags = ("--initial-cluster-state=existing",)  # the flag applies only to the first startup
    server.start()
    server.stop()


def test_joining_member_does_not_query_itself(monkeypatch: pytest.MonkeyPatch) -> None:
    """The member is already listening but not yet responding, so a request to itself would take ten seconds."""
    rows = [{"id": 1, "peerURLs": ["http://127.0.0.1:1"], "name": "a", "clientURLs": ["http://127.0.0.1:3"]},
            {"id": 2, "peerURLs": ["http://127.0.0.1:2"]}]  # fmt: skip
    asked = []

    async def answer(_client, _method, urls, path, *_):
        asked.extend(urls)
        answers = {"/members": rows, "/version": {"etcdcluster": "3.7.0"}, "/downgrade/enabled": False}
        return HTTPResponse(200, {"x-etcd-cluster-id": "7"}, json.dumps(answers[path]).encode())

    monkeypatch.setattr(PeerClient, "request", answer)
    flags = ["--name=b", "--initial-advertise-peer-urls=http://127.0.0.1:2",
             "--initial-cluster=a=http://127.0.0.1:1,b=http://127.0.0.1:2"]  # fmt: skip
    config, _ = load_config(["test"], parse_command_line(flags), {}, Logger(LogOutput([])))
    assert existing_cluster.fetch_join_info(config).own_id == 2
    assert set(asked) == {"http://127.0.0.1:1"}
