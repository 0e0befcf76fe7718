"""A migration limits its pages and its downloads, and does not repeat a read that crashed a member."""

import subprocess
from bisect import bisect_left
from contextlib import closing
from unittest.mock import Mock

import grpc
import pytest
from pyetcd.migrate.compare.diff import Diff, run_diff
from pyetcd.migrate.errors import MigrateError
from pyetcd.migrate.methods.mirror.copy.full_resync import FullResync
from pyetcd.migrate.source.range_copy import RangeCopy
from pyetcd.migrate.state.state_file import StateFile

from pyetcd.grpc_client.response_parser import CallEnded
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.pb.kv_pb2 import KeyValue
from pyetcd.remote_cluster.pages import CAUTIOUS_PAGE_KEYS, PAGE_BYTES, read_pages
from pyetcd.remote_cluster.progress_meter import Progress
from pyetcd.remote_cluster.snapshot import MAX_DOWNLOADS, DownloadBackoff
from tests.backup.load import delete, put
from tests.migrate.migration_process import Mirror
from tests.migrate.source_clusters import three_member_cluster
from tests.migrate.workload import KV, Client, until
from tests.plugins.cleanup import after_test
from tests.upstream_tools import require_tool


class Store:
    """Has small values followed by large values, and records the size of each page."""

    def __init__(self, small=300, large=40, size=500_000):
        self.kvs = [KeyValue(key=b"%05d" % n, value=bytes(size * (n >= small))) for n in range(small + large)]
        self.sizes = []

    def read(self, request):
        rest = self.kvs[bisect_left(self.kvs, request.key, key=lambda kv: kv.key) :]
        page = rpc.RangeResponse(kvs=rest[: request.limit], count=len(rest), more=len(rest) > request.limit)
        self.sizes.append(page.ByteSize())
        return page


def test_verification_stays_within_the_page_size_even_if_the_members_estimate_is_too_high():
    remote, local, diff = Store(), Store(), Diff()
    source = Mock(call=lambda _path, request, _decode, timeout: b"\n\0" + remote.read(request).SerializeToString())
    member = Mock(revision=1, page_limit=lambda *_: 2000, range=lambda request: local.read(request).SerializeToString())
    run_diff(diff, source, member, Mock())
    assert diff.equal and diff.compared == 340 and max(remote.sizes) <= PAGE_BYTES


def test_pages_of_unknown_size_shrink_after_the_first_large_value():
    store = Store()
    assert [kv for page in read_pages(store.read) for kv in page.kvs] == store.kvs
    *others, largest = sorted(store.sizes)
    assert max(others) <= PAGE_BYTES and largest < CAUTIOUS_PAGE_KEYS * 501_000


def test_pages_stay_small_if_large_values_follow_twenty_thousand_small_values():
    store = Store(small=20_000, large=200, size=100_000)
    assert [kv for page in read_pages(store.read) for kv in page.kvs] == store.kvs
    assert max(store.sizes) <= PAGE_BYTES


def test_range_copy_gives_up_if_compaction_keeps_overtaking_it(tmp_path):
    source = Mock(**{"call.side_effect": CallEnded(grpc.StatusCode.OUT_OF_RANGE, "revision has been compacted")})
    with closing(RangeCopy(tmp_path / "pages")) as pages, pytest.raises(MigrateError):
        pages.read(source, Progress())
    assert source.call.call_count == MAX_DOWNLOADS


def test_useless_copies_are_counted_across_restarts(tmp_path):
    copy = Mock()
    for _ in range(MAX_DOWNLOADS):
        resync = FullResync(copy, Mock(), Mock(), StateFile(tmp_path), Progress())
        resync.begin(MigrateError("compacted"))
        assert until(lambda resync=resync: resync.restart.called or resync.failure)
        resync._work.stop()
    assert resync.failure and copy.call_count == MAX_DOWNLOADS - 1


def test_retry_delay_doubles_only_after_an_attempt_that_downloaded_data():
    progress, delays = Progress(), []
    backoff = DownloadBackoff(progress, 1)
    for size in (5, 5, 0, 5):
        progress.add(size, size)
        delays.append(backoff(OSError()))
    assert delays == [1, 2, 1, 4]


@pytest.mark.all
@pytest.mark.parametrize(
    ("program", "method", "others"), [("etcd", "range", 1), ("etcd", "auto", 1), ("etcd-3.5", "auto", 20)]
)
def test_key_that_crashes_etcd_stops_only_one_member(program, method, others, tmp_path):
    members = three_member_cluster(require_tool(program), tmp_path)
    for member in members:
        after_test.callback(member.kill)
        member.launch()
    assert until(lambda: all(member.is_ready() for member in members))
    client = Client(members[0].endpoint)
    client.txn({b"z": b"1", **{b"%d" % n: b"1" for n in range(others)}}, [])
    client.call(KV + "Txn", rpc.TxnRequest(success=[delete("z", "\0"), put("z")]), rpc.TxnResponse)
    client.compact(client.revision())
    copy = Mirror([each.endpoint for each in members], tmp_path / "copy", "--once", f"--copy={method}")
    done = subprocess.run(copy.arguments(), capture_output=True, text=True, timeout=240)
    assert sum(member.process.poll() is not None for member in members) == 1, done.stderr
    assert done.returncode == 1 and "was not repeated" in done.stderr, done.stderr
