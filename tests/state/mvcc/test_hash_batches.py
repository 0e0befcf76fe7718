"""The HashKV checksum does not depend on where a batch or a shard of the omitted rows begins."""

from __future__ import annotations

import google_crc32c
import pytest

from pyetcd.state.mvcc.backend import Bucket
from pyetcd.state.mvcc.hashes import EMPTY_HASH, Hasher
from pyetcd.state.mvcc.revision import main_key, pack, to_key
from pyetcd.storage.rocksdb_backend import RocksBackend


@pytest.mark.parametrize("limit", [1, 3, 1000])
@pytest.mark.parametrize("compacted", [-1, 254, 255, 256, 257])
def test_hash_omits_only_the_tombstone_at_the_compact_revision_in_written_and_pending_rows(tmp_path, compacted, limit):
    backend, expected = RocksBackend(str(tmp_path)), EMPTY_HASH
    for main in range(250, 262):
        for sub, is_tombstone in enumerate([False, True, False]):
            key, value = to_key(pack(main, sub, is_tombstone)), b"%d" % main * 3000
            backend.put(Bucket.KEY, key, value)
            if not (is_tombstone and main == compacted):
                expected = google_crc32c.extend(expected, key + value)
        if main == 256:
            backend.commit()
    hasher, start = Hasher(compacted, []), bytes(17)
    while start is not None:
        _, start = hasher.scan(backend, start, main_key(300), limit)
    backend.abandon()
    assert hasher.crc == expected
