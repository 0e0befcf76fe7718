"""``cutover --proxy`` with real proxies."""

import os
import subprocess

import pytest
from pyetcd.migrate.errors import MigrateError
from pyetcd.migrate.state.state_file import StateFile

from tests.migrate.held_clients.holding_proxy import HoldingProxy, install_fake_ssh
from tests.migrate.migration_process import run_subcommand
from tests.migrate.switch.scene import Scene
from tests.migrate.switch.test_remaining_clients import connected, repeating
from tests.migrate.workload import Client
from tests.servers import etcdctl
from tests.variants import further

pytestmark = pytest.mark.all


def start_proxy(scene, host="local"):
    proxy = scene.enter_context(HoldingProxy(scene.source.endpoint, scene.folder / host))
    proxy.directory = str(proxy.folder / "etcd-proxy")
    return proxy


def assert_routed(scene, proxy, primary):
    assert scene.primary is primary and scene.write(proxy)
    assert len({Client(each.endpoint).get_all().header.member_id for each in (proxy, primary)}) == 1


@pytest.mark.parametrize("method", ["move", further("mirror")])
def test_both_switches_are_undone_for_a_direct_client_but_not_for_a_health_probe(tmp_path, method):
    with Scene(tmp_path, method) as scene:
        proxy = start_proxy(scene.start())
        first = {"proxy": proxy.directory, "verify_age": 0}
        assert "will verify" in str(scene.switch("cutover", **first, dry_run=True)["conditions"])
        for name, options, new in (("cutover", first, scene.target), ("rollback", {}, scene.source)):
            old = scene.primary
            renewer = connected(old, "lease", "keep-alive", f"{Client(old.endpoint).grant(600):x}")
            with renewer, pytest.raises(MigrateError, match=r"undone .* clients still use"):
                scene.switch(name, **options, max_pause=10)
            assert_routed(scene, proxy, old)
            with repeating(lambda old=old: etcdctl(old.endpoint, "endpoint", "health")):
                scene.switch(name, **options)
            assert_routed(scene, proxy, new)


def test_status_fails_while_a_proxy_is_stopped_held_or_routed_elsewhere(tmp_path):
    def problem():
        status = run_subcommand("status", scene.data_dir, check=False)
        assert status["exit_status"] == ("route_error" in status)
        return status.get("route_error", "")

    with Scene(tmp_path, "move") as scene:
        proxy = start_proxy(scene.start())
        for wrong in ({"proxy": str(tmp_path / "typo")}, {"route_command": "no-such-program"}):
            with pytest.raises(MigrateError, match=r"^(the proxy did not respond|--route-command begins)"):
                scene.switch("cutover", **wrong)
            assert not StateFile(scene.data_dir).get("pending_route")
        scene.switch("cutover", proxy=proxy.directory)
        proxy.hold()
        assert "holds its clients" in problem()
        proxy.route(scene.source.endpoint)
        subprocess.run([*proxy.command, *problem().partition("run: etcd_proxy.py")[2].split()], check=True)
        assert problem() == ""
        scene.target.kill()
        assert "cannot use the primary" in problem()
        proxy.stop()
        assert "did not respond" in problem()


def test_hold_that_hangs_on_one_host_is_undone_and_has_no_effect_when_it_arrives_later(tmp_path, monkeypatch):
    ssh = install_fake_ssh(tmp_path) / "ssh"
    stall = f'read line; case "$2 $line" in "two held"*) echo $line >{tmp_path}/late; sleep 300;; esac; echo $line'
    ssh.write_text(ssh.read_text().replace("exec sh", f"({stall}) | sh"))
    monkeypatch.setenv("PATH", f"{ssh.parent}:{os.environ['PATH']}")
    with Scene(tmp_path, "move") as scene:
        proxies = start_proxy(scene.start(), "one"), start_proxy(scene, "two")
        with pytest.raises(MigrateError, match=r"undone .* within --max-pause: .*on two did not respond"):
            scene.switch("cutover", proxy="etcd-proxy", proxy_hosts="one, two", max_pause=3)
        assert "ticket" in proxies[1].ask((tmp_path / "late").read_text().strip())
        for proxy in proxies:
            assert_routed(scene, proxy, scene.source)


@pytest.mark.parametrize("step", ["fence", "commit"])
def test_cutover_command_releases_the_clients_if_the_migration_process_dies(tmp_path, step):
    with Scene(tmp_path, "move", has_faults=True) as scene:
        proxy = start_proxy(scene.start())
        (tmp_path / f"kill-{step}").touch()
        assert "now routed to the primary" in scene.process.refusal("cutover", f"--proxy={proxy.directory}")
        assert_routed(scene, proxy, scene.target if step == "commit" else scene.source)
