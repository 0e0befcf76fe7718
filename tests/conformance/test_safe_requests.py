"""A running server gets no compaction after a transaction that deletes a key and puts the key again."""

import pytest
from pyetcd.conformance.case_format.case_files import load_all
from pyetcd.conformance.case_format.parse import parse_step
from pyetcd.conformance.differential.server_pair import script_case
from pyetcd.conformance.execution.runner import select_steps
from pyetcd.conformance.skip_reasons import CRASHES
from pyetcd.conformance.targets.target import RemoteTarget
from pyetcd.conformance.wire.probe_endpoint import CannotTest

from pyetcd.testing import Etcd

DELETE = 'success { request_delete_range { key: "a" range_end: "\\x00" } }'
PUT = 'success { request_put { key: "b" } }'
PUT_AFTER_DELETE = f"KV.Txn {DELETE} {PUT}"
COMPACT = "KV.Compact revision: 2"


@pytest.fixture
def target():
    with Etcd() as etcd:
        target = RemoteTarget(etcd.endpoint)
        target.check(allow_dirty=False)
        yield target


@pytest.mark.parametrize(
    ("lines", "reason"),
    [
        ([PUT_AFTER_DELETE, f"KV.Txn {PUT}", COMPACT], CRASHES),
        ([PUT_AFTER_DELETE, 'http POST /v3/kv/compaction {"revision":2}'], CRASHES),
        ([COMPACT, PUT_AFTER_DELETE], ""),
        ([f"KV.Txn {PUT} {DELETE}", COMPACT], ""),
    ],
)
def test_case_is_skipped_only_if_it_compacts_after_putting_a_deleted_key(target, lines, reason):
    case = script_case("compaction")
    case.steps = list(map(parse_step, lines))
    assert select_steps(case, target).skip_reason == reason


def test_session_refuses_a_compaction_after_it_has_put_a_deleted_key(target):
    session = target.session(script_case("compaction"))
    session.before_step(parse_step(COMPACT), "a")
    session.before_step(parse_step(PUT_AFTER_DELETE), "a")
    with pytest.raises(CannotTest, match="can crash"):
        session.before_step(parse_step(COMPACT), "a")
    target.session(script_case("next")).before_step(parse_step(COMPACT), "a")


@pytest.mark.parametrize("name", ["txn/duplicates", "maintenance/hash_kv_born_again"])
def test_built_in_case_that_puts_a_deleted_key_without_a_later_compaction_is_not_skipped(target, name):
    (case,) = load_all(only=[name])
    assert select_steps(case, target).steps == case.steps
