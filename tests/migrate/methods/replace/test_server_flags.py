"""A rolling replacement merges its server flags, and validates them before it changes the cluster."""

from types import SimpleNamespace

import pytest
from pyetcd.migrate.errors import MigrateError
from pyetcd.migrate.methods.replace.identify_program import identify, is_wrapper, run_with_version_flag
from pyetcd.migrate.methods.replace.new_member_command_line import ServerProgram
from pyetcd.migrate.methods.replace.server_flags import chosen_quota, flags_for_rollback, merge_flags
from pyetcd.migrate.methods.replace.state_file import TO_PYETCD, TO_UPSTREAM, ReplacementState

from pyetcd.cli.migrate.prepare_replacement import _settings
from pyetcd.cli.migrate.replacement_flag_check import validate_command_line
from pyetcd.operations.config.flags import FLAGS
from tests.upstream_tools import require_tool

HTTPS = "--listen-peer-urls=https://127.0.0.1:1"


def test_given_flag_replaces_only_the_saved_flag_with_the_same_name():
    saved = ["--quota-backend-bytes", "-1", "--client-cert-auth", "--cert-file", "c"]
    assert merge_flags(saved, ["--quota-backend-bytes=5"]) == [*saved[2:], "--quota-backend-bytes=5"]


def test_second_rollback_keeps_its_own_flags_and_inherits_from_the_latest_start(tmp_path):
    record = ReplacementState(tmp_path / "state")
    args, view = SimpleNamespace(program="", run="ssh", reset_flags=False), SimpleNamespace(members=[])
    given = (["--cert-file=old"], ["--enable-v2"], ["--cert-file=new"], [])
    for direction, flags in zip([TO_PYETCD, TO_UPSTREAM] * 2, given, strict=True):
        record.begin(direction, [], _settings(args, flags, record, direction, view))
    assert record.settings[TO_UPSTREAM]["flags"] == ["--cert-file=new", "--enable-v2"]


@pytest.mark.parametrize("flag", ["--initial-cluster-state=new", "--name=old"])
def test_bootstrap_flag_of_an_old_member_is_rejected_only_before_the_member_has_joined(flag):
    argv = ["pyetcd", "--name=a", "--initial-cluster=a=http://localhost:2380", "--initial-cluster-state=existing", flag]
    validate_command_line(ServerProgram(argv[:1]), argv, False)
    with pytest.raises(MigrateError, match="--initial-cluster"):
        validate_command_line(ServerProgram(argv[:1]), argv, False, joins=True)


def test_quota_is_found_in_the_flags_the_program_and_the_local_environment(monkeypatch):
    monkeypatch.setenv("ETCD_QUOTA_BACKEND_BYTES", "7")
    remote = {"run": "ssh {host} {command}", "program": "", "flags": []}
    changes = ({}, {"run": ""}, {"program": "x -quota-backend-bytes=0x10"}, {"flags": ["--quota-backend-bytes", "-1"]})
    assert [chosen_quota(remote | each) for each in changes] == [None, 7, 16, -1]


@pytest.mark.all
@pytest.mark.parametrize(("release", "tool"), [("3.5", "etcd-3.5"), ("3.6", "etcd-3.6"), ("3.7", "etcd")])
def test_upstream_etcd_knows_every_flag_that_a_rollback_inherits(release, tool):
    inherited = flags_for_rollback([f"--{name}=1" for name in FLAGS], release)
    assert "--cert-file=1" in inherited and "--wal-dir=1" not in inherited
    for flag in inherited:
        with pytest.raises(MigrateError, match=r"invalid|not defined: -last"):
            run_with_version_flag([str(require_tool(tool)), flag, "--last"])


@pytest.mark.parametrize(
    ("flags", "starts_here", "reason"),
    [
        ("--mistyped", False, "not defined: -mistyped"),
        ("--client-cert-auth true", False, "not a valid flag"),
        ("--heartbeat-interval=900", False, "election-timeout"),
        ("--compat-release=3.5", False, "upstream etcd has no flag"),
        (HTTPS, False, "requires --peer-cert-file"),
        (f"{HTTPS} --peer-cert-file=missing --peer-key-file=missing", True, "missing"),
        ("--log-level=verbose", False, "unrecognized level"),
        ("--log-format=text", False, "unknown log format"),
        ("--log-outputs=/missing/etcd.log", True, "not writable"),
        ("--auth-token=JWT", False, "invalid --auth-token"),
        ("--auth-token=jwt,sign-method=RS256,priv-key=missing", True, "missing"),
        ("--cipher-suites=AES", False, "unknown suite 'AES'"),
        ("--force-new-cluster", False, "split the member"),
        ("--version", False, "make the member exit"),
        ("--enable-v2", True, "not defined: -enable-v2"),
    ],
)
def test_command_line_that_cannot_start_a_member_is_rejected(flags, starts_here, reason):
    program = ServerProgram([str(require_tool("etcd"))], is_pyetcd=False)
    with pytest.raises(MigrateError, match=reason):
        validate_command_line(program, [*program.argv, *flags.split()], starts_here)


@pytest.mark.parametrize("flags", ["--peer-auto-tls", "--peer-cert-file=c --peer-key-file=k", "--config-file=remote"])
def test_remote_member_needs_no_local_files(flags):
    program = ServerProgram(["sudo", "-u", "etcd", "pyetcd", *flags.split()])
    assert validate_command_line(program, [*program.argv, HTTPS], False) == []


@pytest.mark.parametrize(
    ("command", "is_pyetcd"),
    [("/opt/etcd-3.6 --log-level warn", False), ("sudo etcd", False), ("sudo -u etcd pyetcd", True), ("wrapper", True)],
)
def test_remote_program_is_identified_by_its_name(command, is_pyetcd):
    assert identify(command.split(), may_run=False) == (is_pyetcd, "")


def test_peer_url_that_contradicts_the_initial_cluster_is_rejected():
    program = ServerProgram([str(require_tool("etcd"))], is_pyetcd=False)
    flags = "--name=a --initial-cluster-state=existing --initial-cluster=a=http://127.0.0.1:1"
    argv = [*program.argv, *flags.split(), "--initial-advertise-peer-urls=http://127.0.0.1:2"]
    with pytest.raises(MigrateError, match="initial-advertise-peer-urls"):
        validate_command_line(program, argv, True, joins=True)


def test_scripts_and_launchers_count_as_wrappers_but_servers_do_not(tmp_path):
    (tmp_path / "etcd").write_text("#!/bin/sh\n")
    assert is_wrapper([str(tmp_path / "etcd")]) and is_wrapper(["env", "ETCD_CERT_FILE=a", "etcd"])
    assert not is_wrapper([str(require_tool("etcd"))])


def test_local_program_is_identified_by_its_version_output(tmp_path):
    (tmp_path / "server").symlink_to(require_tool("etcd"))
    assert identify([str(tmp_path / "server")], may_run=True) == (False, "3.7.1")
