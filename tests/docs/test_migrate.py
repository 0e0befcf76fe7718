"""Run the procedures of the migration guides against upstream etcd."""

from __future__ import annotations

import os
import re
import signal
from collections import defaultdict
from contextlib import suppress
from pathlib import Path
from string import Template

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
COPY_PAGE = "guides/migration/export.md"
MOVE_PAGE = "guides/migration/move.md"
COPY_TO_DIRECTORY, COPY_TO_CLUSTER = blocks(COPY_PAGE, "sh", "Copy a cluster once")
ADDRESSES, PROXY, FIRST_PUT, START, MEMBER, CUTOVER, SECOND_PUT, ROLLBACK, COMPLETE, BACK_UP = (
    with_relaxed_limits("rollback", with_relaxed_limits("cutover", block)) for block in blocks(MOVE_PAGE, "sh", "Steps")
)
EXISTING_SOURCE = ADDRESSES.replace(":22379", ":2379")
GET = "etcdctl --endpoints=127.0.0.1:12379 get greeting\n"
MIRROR_URLS = (
    "export ETCD_LISTEN_CLIENT_URLS=http://127.0.0.1:4379 ETCD_ADVERTISE_CLIENT_URLS=http://127.0.0.1:4379\n"
    "export ETCD_LISTEN_PEER_URLS=http://127.0.0.1:4380\n"
)
"""Keeps the mirror off the default ports, which other programs on this machine may need."""
WITH_PROXY = f"PATH=$PATH:{SCRIPT.parent}\n"
WRITE_AND_READ = (
    "etcdctl --endpoints=127.0.0.1:4379 put a 1\netcdctl --endpoints=127.0.0.1:4379 get a --print-value-only\n"
)


def without_tls(script: str) -> str:
    """Change the steps of a move as the guide says for a cluster without TLS."""
    return re.sub(r"export ETCDCTL_CACERT.*|--[\w-]+ \w+\.(crt|key)\b", "", script).replace("https:", "http:")


@pytest.mark.all
def test_one_time_copy_from_the_migration_guide_produces_a_server_that_accepts_writes(tmp_path: Path) -> None:
    require_tool("etcd")
    script = MIRROR_URLS + COPY_TO_DIRECTORY + "pyetcd --data-dir migrated.etcd &\n" + WRITE_AND_READ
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
    plan = "pyetcd migrate plan --from $OLD\n"
    start = commands(PAGE, "Migrate without a proxy")
    cutover = CUTOVER.replace("migrate cutover", "migrate cutover --fence none")
    script = without_tls(EXISTING_SOURCE) + MIRROR_URLS + plan + start + WRITE_AND_READ + cutover + ROLLBACK
    script += cutover + COMPLETE + WRITE_AND_READ
    with EtcdProcess(UPSTREAM_ETCD, tmp_path / "old") as old:
        output = run_on_free_ports(script, tmp_path, source=old.endpoint)
    assert "\npossible\n" in output and "\npassed: True\n" in output and output.endswith("OK\n1\n")
    assert "The cutover is possible.\n" in output


@pytest.mark.all
def test_copy_gets_another_voting_member_that_has_the_data(tmp_path: Path) -> None:
    require_tool("etcd")
    require_raft_extension()
    script = f"etcdctl put a copied\n({MIRROR_URLS}{COPY_TO_DIRECTORY})\n"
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
    start = commands(PAGE, "Keep mutual TLS").replace("/etc/kubernetes/pki/etcd", "pki")
    script = EXISTING_SOURCE.partition("export")[0] + start.replace(" &", " --forward-writes &")
    put = "etcdctl --endpoints=https://10.0.0.1:4379 --cacert pki/ca.crt put a 1"
    script += f"pyetcd migrate status\n{put} --cert pki/peer.crt --key pki/peer.key\ntimeout 2 {put} || echo rejected\n"
    with old:
        output = run_on_free_ports(script, tmp_path, source=old.endpoint)
    assert "warnings" not in output and output.endswith("OK\nrejected\n")


@pytest.mark.all
def test_mirror_guide_routes_the_proxy_to_the_new_member(tmp_path: Path) -> None:
    require_haproxy()
    script = WITH_PROXY + EXISTING_SOURCE + PROXY + FIRST_PUT + MIRROR_URLS + commands(PAGE, "Differences from a move")
    script += CUTOVER + SECOND_PUT + COMPLETE + GET.replace(":12379", ":4379")
    with upstream_server(tmp_path / "old") as old:
        output = run_on_free_ports(without_tls(script), tmp_path, source=old.endpoint)
    assert output.endswith("greeting\nmoved\n")


def start_move(*members: str) -> str:
    """Join the blocks that start a move and its target, and wait after each as a reader would."""
    wait = 'until grep -qs "{}" move.log; do kill -0 $move; sleep 0.1; done\n'.format
    script = START.replace(" &", " >move.log & move=$!") + wait("Leave this command running") + "".join(members)
    return script + wait("The target follows the source")


def with_target_ports(script: str, members: int = 1) -> str:
    """Give each member of the target two consecutive ports, and hide them from ``run_on_free_ports``."""
    ports: list[int] = []
    while len(ports) < members:
        if (port := free_port()) + 1 == free_port():
            ports.append(port)
    urls = ",".join(f"https://127.0.0.1:''{port}" for port in ports)
    return script.replace("NEW=https://127.0.0.1:32379", f"NEW={urls}").replace(":32379", f":''{ports[0]}")


def test_service_unit_has_the_same_command_as_the_steps_of_the_move() -> None:
    (unit,) = blocks("reference/move.md", "ini", "Run the move as a service")
    service = unit.replace("\\\n", "").replace("/var/lib/", "").partition("/opt/pyetcd/bin/")[2].splitlines()[0]
    variables = dict(re.findall(r"(\w+)=(\S+)", ADDRESSES))
    start = Template(START.replace("\\\n", "")).substitute(variables)
    assert sorted([*service.split(), "&"]) == sorted(start.split())
    assert all(f"{name}={value}" in unit for name, value in variables.items() if name.startswith("ETCDCTL_"))


@pytest.mark.all
def test_move_without_tls_ends_on_a_newer_etcd_with_the_same_revisions_and_no_pyetcd_process(tmp_path: Path) -> None:
    require_haproxy()
    require_tool("etcdutl")
    script = WITH_PROXY + EXISTING_SOURCE + PROXY + FIRST_PUT + start_move(MEMBER) + CUTOVER + COMPLETE + BACK_UP
    script += "wait $move\netcdctl --endpoints=127.0.0.1:12379 get '' --prefix -w json\n"
    with EtcdProcess([str(require_tool("etcd-3.5"))], tmp_path / "old") as old:
        output = run_on_free_ports(without_tls(with_target_ports(script)), tmp_path, source=old.endpoint)
    greeting = '{"key":"Z3JlZXRpbmc=","create_revision":2,"mod_revision":2,"version":1,"value":"aGVsbG8="}'
    assert f'"kvs":[{greeting}]' in output and (tmp_path / "m1.etcd/member/snap/db").exists()
    assert [file.name for file in tmp_path.glob("*.db")] == ["after-move.db"]


@pytest.mark.all
def test_move_rehearsal_keeps_the_targets_write_after_the_rollback_and_the_completion(tmp_path: Path) -> None:
    require_tool("etcdctl")
    require_haproxy()
    source = "".join(blocks("guides/tls.md", "sh", "Set up mutual TLS")[:2]) + commands(MOVE_PAGE, "Before you begin")
    source += 'until grep -qs "ready to serve" old.log; do sleep 0.1; done\n'
    script = WITH_PROXY + source + ADDRESSES + PROXY + FIRST_PUT + start_move(MEMBER.replace(".sh", ".sh pyetcd"))
    script += CUTOVER + SECOND_PUT + ROLLBACK + GET + CUTOVER + COMPLETE + BACK_UP + GET
    output = run_on_free_ports("exec 2>&1\n" + with_target_ports(script), tmp_path)
    assert output.count("greeting\nmoved\n") == 2 and "do not serve etcd's request metrics" not in output


@pytest.mark.all
@pytest.mark.parametrize("server", ["etcd", pytest.param("pyetcd", marks=pytest.mark.release)])
def test_three_members_with_mutual_tls_and_passwords_accept_the_sources_large_requests(
    tmp_path: Path, server: str
) -> None:
    require_haproxy()
    require_tool("etcdutl")
    authority, old = Authority(tmp_path), upstream_server(tmp_path / "old", "--max-request-bytes=4194304")
    authority.issue("app", "app")
    (tmp_path / "root.txt").write_text("secret\n")
    old.flags += (
        *member_flags(authority),
        f"--listen-client-urls=https://{old.endpoint}",
        f"--listen-peer-urls=https://127.0.0.1:{old.peer_port}",
    )
    members = [MEMBER.replace("m1.sh", f"m1.sh {server}").replace("m1", f"m{n}") for n in "123"]
    move = start_move(*members).replace("--seed", "--user root --password-file root.txt --seed")
    script = WITH_PROXY + EXISTING_SOURCE + "etcdctl user add root:secret\netcdctl auth enable\n"
    script += PROXY + FIRST_PUT + move + CUTOVER + SECOND_PUT + ROLLBACK + GET + CUTOVER
    script += "head -c 4000000 /dev/zero | etcdctl --endpoints=127.0.0.1:12379 put large\n" + COMPLETE + GET
    script = re.sub(r"(?m)\betcdctl .*", r"\g<0> --user root:secret --max-request-bytes 9000000", script)
    with old:
        output = run_on_free_ports(with_target_ports(script, 3), tmp_path, source=old.endpoint)
    assert output.count("greeting\nmoved\n") == 2 and "Start the target's members" not in output


@pytest.mark.all
def test_one_time_copy_to_a_running_cluster_has_the_sources_key(tmp_path: Path) -> None:
    with upstream_server(tmp_path / "old") as old, upstream_server(tmp_path / "new") as new:
        script = f"etcdctl put a 1\n{COPY_TO_CLUSTER}etcdctl --endpoints=NEW get a\n"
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
