"""The options that rocksdict cannot set directly reach RocksDB."""

from pyetcd.state.mvcc.backend import Bucket
from pyetcd.storage.rocksdb_backend import RocksBackend


def test_new_and_reopened_databases_sync_their_table_files_in_parts(tmp_path):
    for _ in range(2):
        RocksBackend(str(tmp_path)).close()
        assert "strict_bytes_per_sync=true" in max(tmp_path.glob("OPTIONS-*")).read_text()


def test_manifest_is_replaced_when_many_flushes_have_filled_it(tmp_path, monkeypatch):
    monkeypatch.setattr("pyetcd.storage.rocksdb_options.MANIFEST_BYTES", 1000)
    backend = RocksBackend(str(tmp_path / "db"))
    for number in range(30):
        backend.put(Bucket.META, b"key", b"%d" % number)
        backend.commit()
        backend.flush()
    backend.checkpoint(str(tmp_path / "copy"))
    backend.close()
    assert max(path.stat().st_size for path in (tmp_path / "db").glob("MANIFEST-*")) < 2000
    copy = RocksBackend(str(tmp_path / "copy"))
    assert copy.get(Bucket.META, b"key") == b"29"
    copy.close()
