"""Watch responses are reassembled into the transactions of the cluster."""

from __future__ import annotations

import pytest

from pyetcd.pb import kv_pb2 as kv
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.errors import Diverged
from pyetcd.remote_cluster.transactions import TransactionAssembler


def response(*mods: int, fragment: bool = False) -> rpc.WatchResponse:
    events = [kv.Event(kv=kv.KeyValue(key=b"k%d" % n, mod_revision=mod)) for n, mod in enumerate(mods)]
    return rpc.WatchResponse(events=events, fragment=fragment)


def test_watch_events_are_grouped_into_complete_transactions_without_duplicates() -> None:
    source = TransactionAssembler(4, gapless=True)
    assert [t.revision for t in source.feed(response(3, 4, 4, 5, 5, 6))] == [5, 6]
    assert list(source.feed(response(7, 7, fragment=True))) == []
    whole = list(source.feed(response(7, 8)))
    assert [(t.revision, len(t.events)) for t in whole] == [(7, 3), (8, 1)]
    with pytest.raises(Diverged, match="8 to 10"):
        list(source.feed(response(10)))
    assert [t.revision for t in TransactionAssembler(4, gapless=False).feed(response(9))] == [9]
