"""The table of flags is complete, and command lines of every etcd version are read and written correctly."""

import re
import subprocess
from collections import Counter

import pytest
from pyetcd.migrate.preflight import flag_table as table

from pyetcd.operations.config.feature_gates import DEFAULTS as GATES
from pyetcd.operations.config.flags import FLAGS, Support
from tests.doc_pages import section
from tests.upstream_tools import require_tool

CLASSIFIED = Counter(name for group in table.GROUPS for name in group)


def test_every_flag_and_feature_gate_of_pyetcd_is_classified_once():
    assert {name for name, flag in FLAGS.items() if flag.support is not Support.IGNORED} - CLASSIFIED.keys() == set()
    assert set(CLASSIFIED.values()) == {1}
    assert {row.gate for row in table.NOTICED.values() if row.gate} ^ table.UNNOTICED_GATES == GATES.keys()


@pytest.mark.parametrize("program", ["etcd-3.5", "etcd-3.6", "etcd"])
def test_every_flag_of_upstream_etcd_is_classified_and_is_written_as_that_version_expects(program):
    etcd = require_tool(program)
    usage = subprocess.run([etcd, "--help"], capture_output=True, text=True)
    names = set(re.findall(r"^ +--(?:experimental-)?([\w-]+)", usage.stdout + usage.stderr, re.MULTILINE))
    assert len(names) > 80 and names - CLASSIFIED.keys() == set()
    defaults = {name: row.default for name, row in {**table.NOTICED, **table.PEER_TLS}.items()}
    flags = table.as_flags(defaults, for_3_5=program == "etcd-3.5")
    subprocess.run([etcd, *flags, "--version"], check=True, capture_output=True)


def test_defaults_in_the_table_have_the_same_meaning_as_those_of_the_server():
    for name in (table.LIMITS | table.BEHAVIOR).keys() & FLAGS.keys():
        flag, row = FLAGS[name], table.NOTICED[name]
        assert flag.kind.parse(row.default, flag.default) == flag.default or not flag.default, name


def test_reference_lists_every_setting_that_a_target_takes_over():
    text = section("reference/move.md", "Settings of the target")
    rows = {**table.LIMITS, **table.COMPACTION, **table.BEHAVIOR}
    assert [name for name, row in rows.items() if f"`{row.gate or '--' + name}`" not in text] == []


@pytest.mark.parametrize(
    ("words", "expected"),
    [
        ("--max-txn-ops 5 -max-txn-ops=0x400", {"max-txn-ops": "0x400"}),
        ("--client-cert-auth --enable-grpc-gateway=F", {"client-cert-auth": "true", "enable-grpc-gateway": "false"}),
        ("--experimental-watch-progress-notify-interval 5s", {"watch-progress-notify-interval": "5s"}),
        ("--feature-gates=LeaseCheckpoint=true,PriorityRequest=true", {"enable-lease-checkpoint": "true"}),
        ("--discovery-password=secret --max-txn-ops=$(x) --unheard-of=1", {"discovery-password": ""}),
    ],
)
def test_command_line_is_read_in_every_spelling_without_invalid_values_or_passwords(words, expected):
    assert table.read_command_line(["etcd", *words.split()]) == expected
