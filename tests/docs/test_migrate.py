"""Run the procedures of the migration guides against upstream etcd."""

from __future__ import annotations

import os
import re
import signal
from collections import defaultdict
from contextlib import suppress
from pathlib import Path

import pytest

from pyetcd.launch.certificates import Authority
from pyetcd.launch.etcd_process import EtcdProcess
from pyetcd.launch.ports import free_port
from tests.doc_pages import blocks
from tests.docs.shell import commands, run, run_on_free_ports, with_relaxed_limits
from tests.migrate.held_clients.holding_proxy import SCRIPT, require_haproxy
from tests.migrate.methods.replace.test_secured import member_flags
from tests.migrate.migration_process import upstream_server
from tests.servers import UPSTREAM_ETCD
from tests.upstream_tools import require_raft_extension, require_tool

PAGE = "guides/migration/replication.md"
COPY_PAGE = "guides/migration/one-time-copy.md"
MIRROR_URLS = (
    "export ETCD_LISTEN_CLIENT_URLS=http://127.0.0.1:4379 ETCD_ADVERTISE_CLIENT_URLS=http://127.0.0.1:4379\n"
    "export ETCD_LISTEN_PEER_URLS=http://127.0.0.1:4380\n"
)
"""Keeps the mirror off the default ports, which other programs on this machine may need."""
WITH_PROXY = f"PATH=$PATH:{SCRIPT.parent}\n"
WRITE_AND_READ = (
    "etcdctl --endpoints=127.0.0.1:4379 put a 1\netcdctl --endpoints=127.0.0.1:4379 get a --print-value-only\n"
)


@pytest.mark.all
def test_one_time_copy_from_the_migration_guide_produces_a_server_that_accepts_writes(tmp_path: Path) -> None:
    require_tool("etcd")
    script = (
        MIRROR_URLS
        + commands(COPY_PAGE, "Copy a cluster once")
        + "pyetcd --data-dir migrated.etcd &\n"
        + WRITE_AND_READ
    )
    with EtcdProcess(UPSTREAM_ETCD, tmp_path / "old") as old:
        output = run_on_free_ports(script, tmp_path, source=old.endpoint)
    assert "The copy is complete and matches the source" in output and output.endswith("OK\n1\n")


@pytest.mark.all
def test_promoted_standby_accepts_writes_after_the_source_cluster_is_lost(tmp_path: Path) -> None:
    require_tool("etcd")
    start, preview, promote = blocks("guides/disaster-recovery.md", "sh", "Promote a standby")
    with EtcdProcess(UPSTREAM_ETCD, tmp_path / "old") as old:
        assert old.process is not None
        script = f"{MIRROR_URLS}{start}kill -9 {old.process.pid}\n{preview}{promote}{WRITE_AND_READ}"
        output = run_on_free_ports(script, tmp_path, source=old.endpoint)
    assert "The mirror has revision 1." in output and output.endswith("OK\n1\n")


def test_migration_guide_commands_can_complete_a_migration_even_after_a_rollback(
    tmp_path: Path,
) -> None:
    """The migrated cluster accepts writes after the second cutover."""
    require_tool("etcd")
    start, cutover = blocks(PAGE, "sh", "Migrate without a proxy")
    plan, *_, complete = blocks(PAGE, "sh", "Migrate a cluster")
    cutover = with_relaxed_limits("cutover", cutover)
    rollback = with_relaxed_limits("rollback", commands("reference/cutover.md", "Roll back"))
    script = MIRROR_URLS + plan + start + WRITE_AND_READ + cutover + rollback + cutover + complete
    script += WRITE_AND_READ
    with EtcdProcess(UPSTREAM_ETCD, tmp_path / "old") as old:
        output = run_on_free_ports(script, tmp_path, source=old.endpoint)
    assert "\npossible\n" in output and "\npassed: True\n" in output and output.endswith("OK\n1\n")
    assert "The cutover is possible.\n" in output


@pytest.mark.all
def test_copy_gets_another_voting_member_that_has_the_data(tmp_path: Path) -> None:
    require_tool("etcd")
    require_raft_extension()
    script = f"etcdctl put a copied\n({MIRROR_URLS}{commands(COPY_PAGE, 'Copy a cluster once')})\n"
    steps = commands(COPY_PAGE, "Grow the copy to three members") + commands("guides/clustering.md", "Add a member")
    script += re.sub(r"export .*\n", "", steps).replace("etcdctl ", "etcdctl --endpoints=10.0.0.1:2379 ")
    script += "new() { etcdctl --endpoints=10.0.0.4:2379 $@; }\n"
    script += "until new get a >/dev/null; do sleep 0.1; done\nnew member list\nnew get a\n"
    with EtcdProcess(UPSTREAM_ETCD, tmp_path / "old") as old:
        output = run_on_free_ports(script, tmp_path, source=old.endpoint)
    assert "etcdctl member add" in output and output.endswith("a\ncopied\n")
    assert sorted(re.findall(r", started, (\w+), .*, false", output)) == ["d", "default"]


@pytest.mark.all
def test_kubeadm_example_requires_a_client_certificate_and_causes_no_warning(tmp_path: Path) -> None:
    authority, old = Authority(tmp_path / "pki"), upstream_server(tmp_path / "old")
    (tmp_path / "pki/ca.crt").write_bytes(Path(authority.file).read_bytes())
    authority.server("peer")
    authority.issue("healthcheck-client", "client")
    old.flags += (
        *member_flags(authority),
        f"--listen-client-urls=https://{old.endpoint}",
        f"--listen-peer-urls=https://127.0.0.1:{old.peer_port}",
    )
    script = commands(PAGE, "Keep mutual TLS").replace("/etc/kubernetes/pki/etcd", "pki")
    put = "etcdctl --endpoints=https://127.0.0.1:4379 --cacert pki/ca.crt put a 1"
    script += f"pyetcd migrate status\n{put} --cert pki/peer.crt --key pki/peer.key\ntimeout 2 {put} || echo rejected\n"
    with old:
        output = run_on_free_ports(script, tmp_path, source=old.endpoint)
    assert "warnings" not in output and output.endswith("OK\nrejected\n")


@pytest.mark.all
def test_mirror_guide_routes_the_proxy_to_the_new_member(tmp_path: Path) -> None:
    require_haproxy()
    put = "etcdctl --endpoints=127.0.0.1:12379 put a {}\n".format
    script = WITH_PROXY + blocks("guides/migration/move.md", "sh", "Move in lockstep")[0] + put(1) + MIRROR_URLS
    script += with_relaxed_limits("cutover", commands(PAGE, "Migrate a cluster")) + put(2)
    with upstream_server(tmp_path / "old") as old:
        output = run_on_free_ports(script + "etcdctl --endpoints=127.0.0.1:4379 get a", tmp_path, source=old.endpoint)
    assert output.endswith("a\n2\n")


def move_steps(start: str, restore: str, *rest: str) -> str:
    """Join the blocks of a move, and wait between them as a reader would."""
    wait = 'until grep -qs "{}" move.log; do sleep 0.1; done\n'.format
    switches = with_relaxed_limits("rollback", with_relaxed_limits("cutover", "".join(rest)))
    script = start.replace(" &", " >move.log & move=$!") + wait("snapshot restore") + restore
    return script + wait("The target follows the source") + switches


@pytest.mark.all
def test_move_guide_ends_on_a_newer_etcd_with_the_same_revisions_and_no_pyetcd_process(tmp_path: Path) -> None:
    require_haproxy()
    proxy, *steps = blocks("guides/migration/move.md", "sh", "Move in lockstep")
    (unit,) = blocks("guides/migration/move.md", "ini", "Run the move as a service")
    service = unit.replace("\\\n", "").partition("/opt/pyetcd/bin/")[2].splitlines()[0]
    assert sorted([*service.split(), "&"]) == sorted(steps[0].splitlines()[-1].split())
    script = f"{WITH_PROXY}{proxy}etcdctl --endpoints=127.0.0.1:12379 put a 1\n{move_steps(*steps)}"
    script += "wait $move\netcdctl --endpoints=127.0.0.1:12379 get '' --prefix -w json\n"
    with EtcdProcess([str(require_tool("etcd-3.5"))], tmp_path / "old") as old:
        output = run_on_free_ports(script, tmp_path, source=old.endpoint)
    assert '"kvs":[{"key":"YQ==","create_revision":2,"mod_revision":2,"version":1,"value":"MQ=="}]' in output
    assert [file.name for file in tmp_path.glob("*.db")] == ["after-move.db"]


@pytest.mark.all
def test_move_rehearsal_reads_the_targets_write_from_the_source_after_the_rollback(tmp_path: Path) -> None:
    require_tool("etcdctl")
    require_haproxy()
    source, proxy, *steps = blocks("guides/migration/move.md", "sh", "Rehearse on one machine")
    output = run_on_free_ports(WITH_PROXY + source + proxy + move_steps(*steps), tmp_path)
    assert output.endswith("greeting\nmoved\n")


@pytest.mark.all
def test_move_guide_copies_a_cluster_once(tmp_path: Path) -> None:
    with upstream_server(tmp_path / "old") as old, upstream_server(tmp_path / "new") as new:
        script = f"etcdctl put a 1\n{commands('guides/migration/move.md', 'Copy once')}etcdctl --endpoints=NEW get a\n"
        script = re.sub(r"NEW|10\.0\.0\.2:2379", new.endpoint.replace("127.0.0.1", "localhost"), script)
        output = run_on_free_ports(script, tmp_path, source=old.endpoint)
    assert "The copy is complete and matches the source" in output and output.endswith("a\n1\n")


def kill_members(data_dir: Path) -> None:
    """Kill the members that a replacement has started in ``data_dir``. They outlive the command."""
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):  # The process has already exited.
            if f"--data-dir={data_dir}/".encode() in (process / "cmdline").read_bytes():
                os.kill(int(process.name), signal.SIGKILL)


@pytest.mark.all  # tests/migrate/methods/replace covers the same commands.
@pytest.mark.parametrize("to_etcd", [False, True], ids=["pyetcd", "upstream etcd"])
def test_commands_in_the_guide_replace_all_members_and_then_restore_the_original_members(
    tmp_path: Path, to_etcd: bool
) -> None:
    require_tool("etcd")
    require_raft_extension()
    page = "guides/migration/rolling-replacement.md"
    start, *replace = blocks(page, "sh", "Replace the members")
    if to_etcd:
        replace[1:] = blocks(page, "sh", "Move to new upstream etcd members")
    wait = 'for n in 1 2 3; do until grep -qs "ready to serve" old$n.log; do sleep 0.1; done; done\n'
    script = start + wait + "".join(replace) + commands(page, "Roll back") + "echo ==\netcdctl member list\n"
    script = script.replace("--data-dir replaced", f"--data-dir {tmp_path / 'replaced'}")
    ports: dict[str, int] = defaultdict(free_port)
    script = re.sub(r"\$\{n\}(\d{4})", r"${ports_\1[n]}", script)
    script = re.sub(r"(?<=127\.0\.0\.1:)\d+", lambda port: str(ports[port[0]]), script)
    arrays = "".join(f"ports_{end}=(0 {' '.join(str(ports[n + end]) for n in '123')})\n" for end in ("2379", "2380"))
    try:
        replaced, _, rolled_back = run(arrays + script, tmp_path).partition("\n==\n")
    finally:
        kill_members(tmp_path / "replaced")
    assert sorted(re.findall(r", started, (\w+), ", replaced)) == ["new1", "new2", "new3"]
    assert (tmp_path / "replaced/new1.command").read_text().startswith("etcd ") is to_etcd
    assert sorted(re.findall(r", started, (\w+), ", rolled_back)) == ["old1", "old2", "old3"]
