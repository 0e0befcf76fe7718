"""A watcher is judged as a whole, and the report names its request and the reason for its cancellation."""

import pytest
from pyetcd.conformance.case_format.compare import field_differences
from pyetcd.conformance.cli import main
from pyetcd.conformance.execution.watchers import Watchers

from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.testing import Etcd
from tests.conformance.tampering_proxy import Bug, tampering_proxy


def run(change, *cases):
    with Etcd() as etcd, tampering_proxy(etcd.endpoint, bugs=[Bug("Watch.Watch", response=change)]) as url:
        return main(
            [
                "run",
                "--kubernetes",
                f"--endpoint={url}",
                "--dedicated-cluster",
                *(f"--only=kubernetes/{each}" for each in cases),
            ]
        )


@pytest.mark.parametrize(("lag", "status"), [(1, 0), (0, 1)])
def test_periodic_progress_is_a_difference_only_if_it_is_ahead_of_an_event(lag, status):
    def notify(response, _):
        if not response.events:
            return None
        header = {"revision": response.events[0].kv.mod_revision - lag}
        progress = rpc.WatchResponse(header=header, watch_id=response.watch_id)
        return [progress, response]

    assert run(notify, "watch", "watch_progress") == status


@pytest.mark.parametrize(("shift", "text"), [(0, "PASS"), (-1, "an older revision"), (1000, "a future revision")])
def test_skipped_notification_must_lie_between_the_last_event_and_the_revision_of_the_store(shift, text, capsys):
    def notify(response, _):
        progress = rpc.WatchResponse(header={"revision": response.header.revision + shift})
        return [response, progress] if response.events else None

    assert run(notify, "watch_progress") == bool(shift)
    assert text in capsys.readouterr().err


def test_history_may_arrive_in_one_response_for_each_revision():
    def split(response, _):
        return [rpc.WatchResponse(header=response.header, events=[each]) for each in response.events] or None

    assert run(split, "watch_history") == 0


def test_unexpected_and_missing_cancellations_are_separate_causes(capsys):
    def invert(response, _):
        if response.events:
            return [rpc.WatchResponse(header=response.header, canceled=True, cancel_reason="too early")]
        return [rpc.WatchResponse(events=[{}] * 3)] if response.canceled else None

    assert run(invert, "watch", "compacted") == 1
    output = capsys.readouterr().err
    assert "Unexpected cancellation of a watcher with the reason 'too early'" in output
    assert "Watch.Watch returned wrong data at a compacted revision" in output
    assert output.count("create_request") == 2 and "in 2 ways" in output


def test_shorter_list_of_events_names_the_missing_key():
    expected, actual = (
        rpc.WatchResponse(events=[{"kv": {"key": key}} for key in keys]) for keys in ([b"a", b"b"], [b"b"])
    )
    assert field_differences(expected, actual)[0].describe().endswith("(missing key 'a')")


@pytest.mark.parametrize("kubernetes", [False, True])
def test_only_the_kubernetes_profile_drops_an_empty_response_after_a_cancellation(kubernetes):
    watchers = Watchers(skips_after_cancel=kubernetes)
    watchers.send(rpc.WatchRequest(create_request={}).SerializeToString(), "")
    responses = [rpc.WatchResponse(**{name: True}).SerializeToString() for name in ("created", "canceled", "canceled")]
    assert list(map(watchers.receive, responses)) == [True, True, not kubernetes]
