"""An iterator owns its upper bound and the files of its database."""

import re
import sys
from contextlib import closing

import pytest

from pyetcd.state.mvcc.backend import Bucket
from pyetcd.storage.rocksdb_backend import RocksBackend
from pyetcd.storage.rocksdb_iterators import RocksCursor, unchecked_rows
from tests.upstream_tools import ROOT


@pytest.mark.parametrize(
    "begin",
    [lambda db, high: unchecked_rows(db, b"", high), lambda db, high: RocksCursor(db, high).rows(b"", 0)],
    ids=["unchecked", "cursor"],
)
def test_unfinished_iterator_holds_a_reference_to_its_bound(tmp_path, begin):
    with closing(RocksBackend(str(tmp_path))) as backend:
        backend.put_all(Bucket.KEY, [b"a", b"b", b"c"], [b"1", b"2", b"3"])
        backend.commit()
        high = bytes([1, ord("c")])
        references = sys.getrefcount(high)
        rows = begin(backend._db, high)
        assert next(rows)[1] == b"1"
        assert sys.getrefcount(high) > references
        assert [value for _, value in rows] == [b"2"]


def test_replaced_database_is_in_use_while_only_an_iterator_of_its_snapshot_remains(tmp_path):
    backend, unused = RocksBackend(str(tmp_path)), []
    backend.put(Bucket.KEY, b"a", b"1")
    rows = backend.snapshot().rows(Bucket.KEY)
    backend.retire(lambda: unused.append(True))
    assert not unused and next(rows) == (b"a", b"1")
    del rows
    assert unused


def test_only_one_module_creates_rocksdb_iterators():
    pattern = re.compile(r"ReadOptions|db\.(iter|items|keys|values)\(")
    sources = (ROOT / "pyetcd/storage").glob("*.py")
    assert [path.name for path in sources if pattern.search(path.read_text())] == ["rocksdb_iterators.py"]
