"""Each wrong message violates its rule, and the ordinary messages that resemble it violate none."""

import pytest
from pyetcd.conformance import watch_stream_checker as rules

from pyetcd.pb.rpc_pb2 import WatchRequest, WatchResponse

ASK = WatchRequest(progress_request={})


def response(revision, *events, **fields):
    changes = [{"kv": {"key": b"a", "mod_revision": each}} for each in events]
    return WatchResponse(**{"header": {"revision": revision, "cluster_id": 1}, "events": changes, **fields})


def create(watch_id, **options):
    return WatchRequest(create_request=options), response(7, created=True, watch_id=watch_id)


@pytest.mark.parametrize(
    ("messages", "rule"),
    [
        ([response(4), response(7, 5), response(5), response(5), response(9)], None),
        ([response(3)], rules.STALE_PROGRESS),
        ([response(6, 6), response(5)], rules.STALE_PROGRESS),
        ([response(7), ASK, response(6, watch_id=-1)], rules.STALE_PROGRESS),
        ([*create(1, progress_notify=True), response(6, watch_id=1)], rules.STALE_PROGRESS),
        ([response(10)], rules.FUTURE_PROGRESS),
        ([ASK, response(7, watch_id=-1), response(7, 7)], rules.EARLY_PROGRESS),
        ([ASK, *create(1, start_revision=2), response(7, watch_id=-1), response(7, 2, watch_id=1)], None),
        ([*create(1), response(7, watch_id=1)], rules.UNREQUESTED_PROGRESS),
        ([*create(1), ASK, response(7, watch_id=1)], None),
        ([response(7, compact_revision=3)], rules.MALFORMED_PROGRESS),
        ([response(7, fragment=True)], rules.MALFORMED_PROGRESS),
        ([WatchResponse()], rules.MALFORMED_PROGRESS),
        ([response(7, header={"revision": 7, "cluster_id": 2})], rules.OTHER_CLUSTER),
        ([response(7, 6), response(7, 5)], rules.UNORDERED),
        ([response(5, 6)], rules.STALE_HEADER),
        ([response(10, 6)], rules.FUTURE_HEADER),
        ([response(6, 6), response(6, 6)], rules.REPEATED),
        ([*create(1, fragment=True), response(8, 8, watch_id=1, fragment=True), response(8, 8, watch_id=1)], None),
        ([response(6, 6, fragment=True)], rules.MALFORMED),
        ([response(6, 6, compact_revision=3)], rules.MALFORMED),
        ([response(6, events=[{"kv": {"mod_revision": 6}, "prev_kv": {"key": b"b"}}])], rules.WRONG_PREVIOUS),
        ([response(7, watch_id=3)], rules.NO_RECIPIENT),
        ([response(7, canceled=True), response(7, 7)], rules.NO_RECIPIENT),
        ([response(7, created=True)], rules.EXTRA_CREATION),
        (create(0), rules.EXTRA_CREATION),
        ([response(7, 7), response(7, canceled=True), *create(0, start_revision=2), response(7, 2)], None),
    ],
)
def test_watcher_from_revision_5_on_a_store_at_revision_9_violates_only_the_expected_rule(messages, rule):
    checker = rules.WatchStreamChecker(kubernetes=False)
    for each in (*create(0, start_revision=5, progress_notify=True, prev_kv=True), *messages):
        (checker.send if isinstance(each, WatchRequest) else checker.receive)(each)
    checker.check_store_revision(9)
    assert list(checker.violations) == [rule] * bool(rule)
