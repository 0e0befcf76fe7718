"""Each migration method names the etcd changes that it crosses and that can apply, and no others."""

import shutil
from contextlib import closing
from unittest.mock import Mock

import pytest
from pyetcd.migrate.errors import MigrateError
from pyetcd.migrate.methods.move.plan import move_context
from pyetcd.migrate.methods.replace import check_table
from pyetcd.migrate.methods.replace.replacement_checks import ReplacementContext
from pyetcd.migrate.preflight import table
from pyetcd.migrate.preflight.client_changes import SUBJECT, check_export
from pyetcd.migrate.preflight.context import Context
from pyetcd.migrate.preflight.facts import ClusterFacts
from pyetcd.migrate.ui.reports import format_status

from pyetcd.launch.program import Program
from pyetcd.pb import rpc_pb2 as rpc
from tests.compat.replay.replaying import RawClient
from tests.histories.cluster import LOGIN, program
from tests.logs import wait_for_log
from tests.migrate.migration_process import run_subcommand, upstream_server
from tests.servers import Server, command_under_test

AUTH, GATEWAY, KEYS_ONLY = TOPICS = "MemberList", "Errors of the JSON gateway", "keys_only"
METHODS = "mirror", "move", "replace", "export"
CHECKS = [each for each in table.CHECKS + check_table.CHECKS if each.subject == SUBJECT]


def topics(text):
    return [each for each in TOPICS if each in str(text)]


def cluster(version, auth=False, argv=(), is_kine=False):
    facts = ClusterFacts(Mock(is_kine=is_kine))
    facts.collected.update(status=rpc.StatusResponse(version=version), probes={}, auth_enabled=auth, argv=argv)
    return facts


def replacement(source, step, etcd=None, flags=(), is_rollback=False):
    context = ReplacementContext(
        step=step,
        source=source,
        view=Mock(members=[Mock(version=source.status.version)]),
        runs_pyetcd=etcd is None,
        settings={"version": etcd, "flags": flags},
        is_rollback=is_rollback,
        **dict.fromkeys(("membership", "pairs", "validate", "read_stored")),
    )
    return table.run_checks(context, checks=CHECKS)


def findings(method, step, source, new):
    target = cluster(new, auth=True) if new else None
    if method == "replace":
        return replacement(source, step, new)
    if method == "export":
        return list(check_export(source, target))
    mirror = Context(step=step, source=source, new_version=new)
    return table.run_checks(mirror if method == "mirror" else move_context(step, Mock(), source, target), checks=CHECKS)


@pytest.mark.parametrize("step", ["plan", "start"])
@pytest.mark.parametrize("method", METHODS)
@pytest.mark.parametrize(
    ("source", "new", "expected"),
    [
        (cluster("3.5.16", auth=True), "3.5.33", [AUTH]),
        (cluster("3.5.33", auth=True), "3.6.14", [GATEWAY]),
        (cluster("3.5.16", argv=["--enable-grpc-gateway=false"]), "3.7.1", [KEYS_ONLY]),
    ],
)
def test_crossed_changes_cause_one_warning_with_the_requests_and_advice(method, step, source, new, expected):
    (found,) = findings(method, step, source, new)
    assert (found.level, topics(found)) == ("warning", expected) and "compat replay" in found.text


@pytest.mark.parametrize("method", METHODS)
@pytest.mark.parametrize(
    ("source", "new"),
    [
        (cluster("3.6.6"), "3.6.14"),
        (cluster("3.6.14", auth=True), "3.6.14"),
        (cluster("3.7.1", auth=MigrateError("this fact must not be read")), "3.7.5"),
        (cluster("3.5.13", is_kine=True), "3.7.1"),
    ],
)
def test_migration_without_an_applicable_change_reports_nothing(method, source, new):
    assert findings(method, "plan", source, new) == findings(method, "start", source, new) == []


@pytest.mark.parametrize("method", ["mirror", "move", "replace"])
def test_unreadable_auth_status_does_not_block(method):
    source = cluster("3.5.16", auth=MigrateError("no response"))
    assert [each.level for each in findings(method, "plan", source, "3.7.1")] == ["warning"]


def test_seeded_move_lists_the_possible_changes_without_a_warning_until_the_target_runs():
    (found,) = findings("move", "plan", cluster("3.6.14"), "")
    assert (found.level, topics(found)) == ("ok", [KEYS_ONLY]) and "not known yet" in found.text
    assert findings("move", "plan", cluster("3.7.1", auth=True), "") == []


@pytest.mark.parametrize("terminal", [False, True])
def test_status_names_the_versions_without_repeating_the_list_of_changes(terminal):
    (found,) = findings("move", "start", cluster("3.5.33"), "3.7.1")
    text = format_status({"warnings": [str(found), "other. Warning"]}, terminal=terminal)
    assert topics(found) and not topics(text) and "3.5.33 to 3.7.1" in text and "other. Warning" in text


def test_change_that_pyetcd_does_not_emulate_is_named_when_pyetcd_takes_over():
    source = cluster("3.5.33")
    (start, later), (complete,) = replacement(source, "start"), replacement(source, "complete")
    assert ["Peer URLs" in each.text for each in (start, later, complete)] == [True, False, False]
    assert "pyetcd's emulation of 3.5.33" in start.text and replacement(source, "start", "3.5.33") == []


def test_export_to_a_target_without_authentication_reports_no_permission_changes():
    assert list(check_export(cluster("3.5.24", auth=True), cluster("3.5.33"))) == []


@pytest.mark.parametrize(
    ("version", "step", "options", "expected"),
    [
        ("3.5.16", "plan", {}, [("warning", [AUTH]), ("ok", [GATEWAY, KEYS_ONLY])]),
        ("3.5.33", "start", {}, [("warning", []), ("ok", [GATEWAY, KEYS_ONLY])]),
        ("3.5.33", "complete", {}, [("warning", [GATEWAY, KEYS_ONLY])]),
        ("3.5.33", "start", {"flags": ["--compat-release", "3.6"]}, [("warning", [GATEWAY])]),
        ("3.5.33", "resume", {"etcd": "", "is_rollback": True}, []),
        ("3.7.1", "plan", {}, []),
    ],
)
def test_replacement_warns_at_the_step_that_crosses_a_change(version, step, options, expected):
    found = replacement(cluster(version, auth=True), step, **options)
    assert [(each.level, topics(each)) for each in found] == expected


class Export(Program):
    def arguments(self):
        return [*self.command, "migrate", "export", *self.flags]


def enable_auth(server):
    with closing(RawClient(server.endpoint)) as client:
        client("Auth.UserAdd", name="root", password="secret")
        client("Auth.UserGrantRole", user="root", role="root")
        client("Auth.AuthEnable")


@pytest.mark.all
def test_mirror_and_export_commands_warn_for_the_version_of_their_target(tmp_path):
    with upstream_server(tmp_path / "old", program=program("3.5.16")) as source:
        enable_auth(source)
        flags = f"--from={source.endpoint}", LOGIN
        for verb, field in (("plan", "findings"), ("start", "warnings")):
            result = run_subcommand(verb, tmp_path / "copy", *flags, "--once", "--compat-release=3.5")
            assert [topics(each) for each in result[field] if SUBJECT in str(each)] == [[AUTH]]
        with upstream_server(tmp_path / "new", "--initial-cluster-token=new") as target:
            flags += f"--to={target.endpoint}", f"--data-dir={tmp_path}/export"
            with closing(Export(command_under_test(), tmp_path, flags)) as export:
                export.launch()
                assert topics(wait_for_log(export, SUBJECT)) == [GATEWAY, KEYS_ONLY]


@pytest.mark.all
@pytest.mark.parametrize(
    ("release", "auth", "expected"),
    [
        ("3.5.16", True, {"--compat-release=3.5": [[AUTH]], "--compat-release=3.6": [[AUTH, GATEWAY]]}),
        ("3.5.16", False, {"--compat-release=3.5": [[]], "--enable-grpc-gateway=false": [[KEYS_ONLY]]}),
        ("3.7", False, {"--compat-release=3.7": []}),
    ],
)
def test_import_warns_only_about_changes_that_can_apply(tmp_path, release, auth, expected):
    with upstream_server(tmp_path / "old", program=program(release)) as source:
        wait_for_log(source, "set initial cluster version")
        if auth:
            enable_auth(source)
        source.stop()
    for number, (flag, warnings) in enumerate(expected.items()):
        server = Server(command_under_test(), tmp_path / str(number), [flag])
        shutil.copytree(source.data_dir, server.data_dir)
        with server:
            server.stop()
        assert [topics(line) for line in server.log_text().splitlines() if "can break clients" in line] == warnings
