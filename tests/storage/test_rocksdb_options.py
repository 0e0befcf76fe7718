"""The options that rocksdict cannot set directly reach RocksDB."""

from pyetcd.storage.rocksdb_backend import RocksBackend


def test_new_and_reopened_databases_sync_their_table_files_in_parts(tmp_path):
    for _ in range(2):
        RocksBackend(str(tmp_path)).close()
        assert "strict_bytes_per_sync=true" in max(tmp_path.glob("OPTIONS-*")).read_text()
