"""Range requests and responses are adapted to kine. tests/migrate/methods/mirror/test_kine.py runs the real program."""

from __future__ import annotations

from pyetcd.pb import kv_pb2 as kv
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster import kine


def test_pagination_continues_correctly_if_a_page_ends_at_the_internal_key_of_kine() -> None:
    """The previous page ended at compact_rev_key, the key in which Kine records its last compaction.

    Kine stores this key under a different name than the name that it returns.
    """
    request = rpc.RangeRequest(key=kine.COMPACT_KEY + b"\0", range_end=b"\0", limit=1, serializable=True)
    expected = rpc.RangeRequest(key=kine.STORED_COMPACT_KEY + b"\0", range_end=kine.END_OF_KEYS, limit=2)
    assert kine.adapt_range(request) == expected
    assert request.range_end == b"\0"


def test_range_response_omits_the_internal_compaction_row_of_kine() -> None:
    """The response keeps a real key that has the same name."""
    own, theirs = kv.KeyValue(key=kine.COMPACT_KEY), kv.KeyValue(key=kine.COMPACT_KEY, value=b"7", version=1)
    body = rpc.RangeResponse(kvs=[own, theirs], count=2).SerializeToString()
    assert rpc.RangeResponse.FromString(kine.clean_range(body)) == rpc.RangeResponse(kvs=[theirs], count=1)
