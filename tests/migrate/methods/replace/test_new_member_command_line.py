"""Building and running the command line of a new member, on the local host or a remote host."""

from __future__ import annotations

import os
import shlex
from dataclasses import replace
from pathlib import Path

import pytest
from pyetcd.migrate.errors import MigrateError
from pyetcd.migrate.local_host import is_local_host
from pyetcd.migrate.methods.replace.launch import Launcher, fill_template
from pyetcd.migrate.methods.replace.member_pairing import NO_ADDRESS
from pyetcd.migrate.methods.replace.membership_model import MemberAddress, MemberPair
from pyetcd.migrate.methods.replace.new_member_command_line import ServerProgram, command_line, oldest_release

from tests.migrate.methods.replace.fake_cluster import cluster, make_address, member
from tests.migrate.workload import until

PLACE = MemberAddress("p", ("https://node-4:2379",), ("https://10.0.0.4:2380",))

COMES = MemberPair(0, NO_ADDRESS, PLACE)


def test_command_line_has_all_flags_needed_to_join() -> None:
    view = cluster("ab")
    new = member(0xABC, PLACE, name="", is_healthy=False, version="")
    view = replace(view, members=(*view.members, new))
    words = command_line(ServerProgram(["etcd"], flags=["--cert-file=/etc/{name}@{host}.crt"]), COMES, view, "/data")
    urls = ",".join(f"{each.name}={each.peer_urls[0]}" for each in view.members[:2])
    assert words == [
        "etcd",
        "--name=p",
        "--data-dir=/data/p-abc.etcd",
        "--listen-client-urls=https://0.0.0.0:2379",
        "--advertise-client-urls=https://node-4:2379",
        "--listen-peer-urls=https://10.0.0.4:2380",
        "--initial-advertise-peer-urls=https://10.0.0.4:2380",
        f"--initial-cluster={urls},p=https://10.0.0.4:2380",
        "--initial-cluster-state=existing",
        "--cert-file=/etc/p@10.0.0.4.crt",
    ]


def test_new_pyetcd_member_is_set_to_emulate_the_oldest_etcd_version_in_the_cluster() -> None:
    view = cluster("ab")
    view = replace(view, members=(view.members[0], replace(view.members[1], version="3.6.14", quota=9)))
    assert oldest_release(view.members) == "3.6"
    assert command_line(ServerProgram(["x"]), COMES, view, "/d")[-2:] == [
        "--quota-backend-bytes=9",
        "--compat-release=3.6",
    ]
    assert command_line(ServerProgram(["x"], is_pyetcd=False), COMES, view, "/d")[-1] == "--quota-backend-bytes=9"
    assert (
        command_line(ServerProgram(["x"]), replace(COMES, completes=True), view, "/d")[-1] == "--quota-backend-bytes=9"
    )


@pytest.mark.parametrize(
    ("client_url", "listens", "inherited"),
    [
        ("https://10.0.0.4:1", "https://10.0.0.4:1,https://127.0.0.1:1", "https://10.0.0.4:1,https://127.0.0.1:1"),
        ("https://10.0.0.4:1", "", "https://10.0.0.4:1"),
        ("http://node-4:1", "", "http://0.0.0.0:1"),
        ("http://node-4:1", "http://[::1]:1", "http://[::1]:1"),
    ],
)
def test_pyetcd_member_inherits_client_urls_of_old_member_on_same_host(
    client_url: str, listens: str, inherited: str
) -> None:
    """It inherits no other addresses, because other processes on that host may use them."""
    old = MemberAddress("a", (client_url,), ("https://10.0.0.4:3",), tuple(filter(None, listens.split(","))))
    words = command_line(ServerProgram(["x"]), MemberPair(1, old, PLACE), cluster("ab"), "/d")
    assert words[-2:] == [f"--inherited-client-urls={inherited}", "--inherited-from=https://10.0.0.4:3"]
    elsewhere = replace(old, peer_urls=("https://10.0.0.5:3",))
    assert not any(
        "inherited" in each
        for each in command_line(ServerProgram(["x"]), MemberPair(1, elsewhere, PLACE), cluster("ab"), "/d")
    )
    back = command_line(ServerProgram(["x"], is_pyetcd=False), MemberPair(1, PLACE, old), cluster("ab"), "/d")
    assert f"--listen-client-urls={inherited}" in back


def test_remote_command_is_quoted_for_both_the_local_and_the_remote_shell() -> None:
    run = fill_template("ssh {host} {command}", PLACE, ["etcd", "--name=p", "--x=a b"])
    assert shlex.split(run) == ["ssh", "10.0.0.4", "etcd --name=p '--x=a b'"]


def test_host_is_considered_local_only_if_its_address_belongs_to_this_machine() -> None:
    assert is_local_host("127.0.0.1")
    assert is_local_host("localhost")
    assert not is_local_host("192.0.2.1")  # an address that is reserved for documentation
    assert not is_local_host("no such host")


def test_manual_start_instructions_for_remote_member_are_printed_once(tmp_path: Path) -> None:
    told: list[str] = []
    launcher = Launcher(tmp_path, "", told.append)
    for _ in range(2):
        launcher.start(make_address("p", "192.0.2.1"), ["etcd", "--name=p"])
    assert len(told) == 1
    assert "run this command on 192.0.2.1" in told[0]
    assert "    etcd --name=p\n" in told[0]


def test_launcher_raises_an_error_if_a_member_that_it_started_does_not_respond_or_has_exited(tmp_path: Path) -> None:
    launcher, here, gate = Launcher(tmp_path, "", print), make_address("p", "127.0.0.1"), tmp_path / "gate"
    os.mkfifo(gate)
    words = ["sh", "-c", f"read line < {gate}; echo no such flag; exit 1", "--data-dir=/d/p-1.etcd"]

    def told() -> str:
        with pytest.raises(MigrateError) as found:
            launcher.start(here, words)
        return str(found.value)

    assert not launcher.has_started(here, words)
    launcher.start(here, words)
    assert told() == f"p was started but does not respond yet (see {tmp_path}/p.log)"
    gate.write_text("go\n")
    assert until(lambda: told() == f"p exited with status 1: no such flag (see {tmp_path}/p.log)")
    assert shlex.split((tmp_path / "p.command").read_text()) == words
    assert Launcher(tmp_path, "", print).has_started(here, words)
    assert not launcher.has_started(here, ["--data-dir=/d/p-2.etcd"])


def test_error_for_a_missing_binary_includes_its_name(tmp_path: Path) -> None:
    with pytest.raises(MigrateError, match=r"cannot start /no/etcd: No such file"):
        Launcher(tmp_path, "", print).start(make_address("p", "127.0.0.1"), ["/no/etcd"])


def test_launcher_detects_that_a_restart_command_has_finished(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The user's command must not be run repeatedly."""
    launcher = Launcher(tmp_path, "true", print)
    launcher.start(PLACE, ["etcd"], ["before"])
    assert not launcher.start_command_finished(PLACE)  # the member may still be starting
    monkeypatch.setattr("pyetcd.migrate.methods.replace.launch.START_GRACE_SECONDS", 0)
    assert until(lambda: launcher.start_command_finished(PLACE))
