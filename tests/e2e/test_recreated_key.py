"""A deleted and recreated key survives a crash, unlike in etcd 3.7.1 (docs/reference/differences.md)."""

from pathlib import Path

from tests.servers import Server, command_under_test, etcdctl
from tests.upstream_tools import require_tool


def test_key_recreated_after_a_range_delete_survives_compaction_and_a_crash(tmp_path: Path) -> None:
    require_tool("etcdctl")
    server = Server(command_under_test(), tmp_path)

    def ask(command: str, stdin: str | None = None) -> list[bytes]:
        return etcdctl(server.endpoint, *command.split(), stdin=stdin).stdout.split()

    try:
        server.start()
        ask("put z old")
        assert ask("txn", "\ndel y --from-key\nput z new\n\n\n") == [b"SUCCESS", b"1", b"OK"]
        ask("put a later")
        assert ask("compact 3 --physical") == [b"compacted", b"revision", b"3"]
        assert ask("get z") == [b"z", b"new"]
        server.kill()
        server.start()
        assert ask("get z") == [b"z", b"new"]
    finally:
        server.kill()
