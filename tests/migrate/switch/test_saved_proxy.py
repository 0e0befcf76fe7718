"""What a dry run, a repeated switch and ``status`` know about a real proxy."""

import os

import pytest

from tests.backup.archiver import BackupProcess
from tests.migrate.held_clients.holding_proxy import install_fake_ssh
from tests.migrate.held_clients.test_proxy_option import assert_routed, start_proxy
from tests.migrate.switch.scene import Scene
from tests.migrate.switch.test_remaining_clients import connected
from tests.migrate.workload import Client

pytestmark = pytest.mark.all


def test_undone_cutover_keeps_its_proxy_and_status_checks_it_with_the_access_of_the_move(tmp_path, monkeypatch):
    ssh = install_fake_ssh(tmp_path) / "ssh"
    ssh.write_text(ssh.read_text().replace("while", 'test -e "$SSH_AUTH_SOCK" || exit 255\nwhile'))
    monkeypatch.setenv("PATH", f"{ssh.parent}:{os.environ['PATH']}")
    monkeypatch.setenv("SSH_AUTH_SOCK", str(agent := tmp_path / "agent"))
    agent.touch()
    with Scene(tmp_path, "move", has_faults=True) as scene:
        proxy, move = start_proxy(scene.start(), "one"), scene.process
        (tmp_path / "fail-prepare").touch()
        assert "undone" in move.refusal("cutover", "--proxy=etcd-proxy", "--proxy-hosts=one")
        move.restart()
        move.send("cutover")
        assert_routed(scene, proxy, scene.target)

        monkeypatch.delenv("SSH_AUTH_SOCK")
        assert "route_error" not in move.send("status")
        monkeypatch.setenv("SSH_AUTH_SOCK", str(ssh))
        agent.unlink()
        move.refusal("status")


def test_dry_run_names_a_compaction_and_a_backup_but_not_the_watch_of_a_proxied_client(tmp_path):
    with Scene(tmp_path, "move") as scene:
        proxy = start_proxy(scene.start())
        client = Client(proxy.endpoint)
        revision = client.put(b"quiet", b"")
        with connected(proxy, "watch", "quiet", f"--rev={revision}"):
            assert scene.switch("cutover", proxy=proxy.directory, dry_run=True)["warnings"] == []
            client.compact(revision)
            with BackupProcess(scene.source.url, tmp_path / "archive") as backup:
                backup.wait_for(client.put(b"other", b""))
                plan = scene.switch("cutover", proxy=proxy.directory, dry_run=True)
        assert "required revision has been compacted" in str(plan["warnings"])
        assert "1 open stream outside the proxy" in str(plan["warnings"]) and not plan["obstacles"]
