"""The stress test tolerates etcd's race between a new watcher and its prev_kv option."""

import pytest
from pyetcd.conformance.stress.history import ObservedEvent, ObservedResponse, Pair, WatchHistory
from pyetcd.conformance.stress.watch_checker import check_watch


def update(revision, has_previous=True):
    before, after = (Pair(b"", 2, each, each - 1) for each in (revision - 1, revision))
    return (ObservedEvent(revision, b"k", False, after, before if has_previous else None),)


@pytest.mark.parametrize(("lacking", "violated"), [({5}, []), ({4}, ["prev_kv"]), ({3, 5}, ["prev_kv"])])
def test_only_one_first_response_of_a_watcher_may_lack_prev_kv(lacking, violated):
    log = {each: update(each) for each in (3, 4, 5)}
    responses = [ObservedResponse(each, update(each, each not in lacking)) for each in log]
    watch = WatchHistory("w", b"k", b"", 3, True, responses=responses, created_at=[0, 2])
    assert list(check_watch(watch, log, 5)) == violated
