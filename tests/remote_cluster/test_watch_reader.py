"""The reader creates fragments itself, and no stream is half-closed."""

from contextlib import closing
from unittest.mock import MagicMock, Mock, patch

import grpc
import pytest
from hypothesis import given
from hypothesis import strategies as st
from pyetcd.migrate.engine.leases import renew_leases
from pyetcd.migrate.engine.ownership import read_history

from pyetcd.grpc_client.response_parser import CallEnded
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster import watch_fragments
from pyetcd.remote_cluster.client import ClusterClient
from pyetcd.remote_cluster.compaction import compact_revision
from pyetcd.remote_cluster.watch_reader import WatchReader
from pyetcd.transport.http2.frames import PREFIX
from tests.migrate.migration_process import upstream_server
from tests.migrate.source_clusters import GrpcProxy
from tests.migrate.workload import Client


def split(bodies, step):
    data, reader = b"".join(PREFIX.pack(0, len(each)) + each for each in bodies), watch_fragments.FragmentingReader()
    found = []
    with patch.object(watch_fragments, "FRAGMENT_BYTES", 100):
        for at in range(0, len(data), step):
            reader.feed(data[at : at + step])
            found += map(rpc.WatchResponse.FromString, iter(reader.next, None))
    return found


@given(st.lists(st.integers(0, 200), min_size=1, max_size=20), st.integers(1, 500), st.booleans())
def test_fragments_are_small_and_add_up_to_the_response_however_its_bytes_arrive(sizes, step, is_fragment):
    events = [{"kv": {"key": b"%d" % n, "value": bytes(size)}} for n, size in enumerate(sizes)]
    whole = rpc.WatchResponse(header={"revision": 9}, watch_id=-2, fragment=is_fragment, events=events)
    *parts, following = split([whole.SerializeToString(), b""], step)
    assert [event for each in parts for event in each.events] == list(whole.events)
    assert [each.fragment for each in parts] == [True] * (len(parts) - 1) + [is_fragment]
    assert all(each.events and each.header == whole.header and each.ByteSize() < 350 for each in parts)
    assert following == rpc.WatchResponse()


@pytest.mark.parametrize("body", [b"\xff" * 200, b"\x5a\xff\x7f" + bytes(200)])
def test_invalid_large_response_is_an_error(body):
    with pytest.raises(ValueError):
        split([body], 1000)


def test_server_is_asked_for_fragments_only_after_a_response_has_exceeded_its_limit():
    texts = "connection reset", "trying to send message larger than max", "connection reset", "connection reset"
    source = Mock(end_of_keys=b"\0", needs_fragments=False)
    source.batched_stream.side_effect = [CallEnded(grpc.StatusCode.UNKNOWN, each) for each in texts]
    for _ in texts:
        with pytest.raises(CallEnded):
            list(WatchReader(source))
    requested = [each.args[1].create_request.fragment for each in source.batched_stream.call_args_list]
    assert requested == [False, False, True, False]


@pytest.mark.parametrize(("is_kine", "assigned", "requests"), [(False, 1, 2), (False, 0, 0), (True, 7, 2)])
def test_progress_is_not_requested_from_a_proxy_that_assigns_its_own_watch_id(is_kine, assigned, requests):
    source, call = Mock(end_of_keys=b"\0", needs_fragments=False, is_kine=is_kine), MagicMock()
    source.batched_stream.return_value = call
    call.__iter__.return_value = [[], [rpc.WatchResponse(created=True, watch_id=assigned).SerializeToString()], []]
    list(WatchReader(source, wants_progress=lambda: True))
    assert source.batched_stream.call_args.args[1].create_request.watch_id == (0 if is_kine else 1)
    assert call.send.call_count == requests


@pytest.mark.all
def test_large_history_renewals_and_the_compact_revision_can_be_read_through_the_grpc_proxy(tmp_path):
    with (
        upstream_server(tmp_path / "etcd") as server,
        GrpcProxy(server.endpoint, tmp_path / "proxy") as proxy,
        closing(ClusterClient([proxy.endpoint])) as cluster,
    ):
        client = Client(server.endpoint)
        revisions = [client.txn(dict.fromkeys((b"a", b"b", b"c"), bytes(300_000)), []) for _ in range(4)]
        history = read_history(cluster, 1, revisions[-1])
        assert [(each.revision, len(each.events)) for each in history] == [(each, 3) for each in revisions]
        assert renew_leases(cluster, [client.grant(600, 1), client.grant(900, 2), 3]) == {1: 600, 2: 900, 3: 0}
        client.compact(4)
        assert compact_revision(cluster, 1) == 4
