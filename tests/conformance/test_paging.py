"""The lists of the stress test do not depend on its duration or on the other clients."""

from contextlib import closing

from pyetcd.conformance.stress.paging import PagingClient
from pyetcd.conformance.stress.workload import FailoverClient, WorkloadConfig

from pyetcd.testing import Etcd


def test_shortest_run_gets_an_empty_page_and_stream_at_an_old_revision_although_all_keys_exist():
    load = WorkloadConfig()
    with Etcd() as etcd, closing(PagingClient(0, FailoverClient([etcd.endpoint]), load)) as pager:
        for number in range(load.keys):
            etcd.client().put(load.prefix + b"%d" % number, "a")
            etcd.client().put(load.own_key(number), "a")
        pager.run_for(0)
    empty = [op for op in pager.history if op.kind == "list" and op.start < 0 and op.result[1:] == ((), 0)]
    assert {op.selection.is_streamed for op in empty} == {False, True}
