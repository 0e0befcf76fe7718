"""The stalled reader fills a server's buffers, and then finds the events that the server has dropped."""

from contextlib import closing

import grpc
import pytest
from pyetcd.conformance.stress.recorded_run import write_marker
from pyetcd.conformance.stress.stalled_reader import StalledReader
from pyetcd.conformance.stress.workload import FailoverClient, WorkloadConfig, read_log

from pyetcd.testing import Etcd
from tests.conformance.tampering_proxy import Bug, tampering_proxy

LOAD, WRITES = WorkloadConfig(), 20


def drop_one_event(response):
    for event in [each for each in response.events if each.kv.mod_revision == WRITES]:
        response.events.remove(event)
    return None if response.events else []


@pytest.mark.parametrize(
    ("change", "violated"),
    [(lambda _: None, []), (lambda _: [grpc.StatusCode.RESOURCE_EXHAUSTED], []), (drop_one_event, ["reliable"])],
    ids=["deliver", "disconnect", "drop"],
)
def test_server_that_had_to_wait_may_disconnect_the_reader_but_not_drop_events(change, violated):
    log = {}
    bug = Bug("Watch.Watch", response=lambda response, _: change(response) if log and response.events else None)
    with Etcd() as etcd, tampering_proxy(etcd.endpoint, bugs=[bug]) as url:
        connection, client = FailoverClient([url.removeprefix("http://")], small_window=True), etcd.client()
        with closing(StalledReader(connection, LOAD, 2)) as reader:
            for _ in range(WRITES):
                client.put(LOAD.prefix + b"0", bytes(1000))
            mark = write_marker(FailoverClient([etcd.endpoint]), LOAD)
            log.update(read_log(FailoverClient([etcd.endpoint]), LOAD, 2, mark))
            assert list(reader.check(log)) == violated
