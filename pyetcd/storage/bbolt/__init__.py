"""The bbolt file format of etcd's database and of snapshot files (docs/protocol/files.md#bbolt-pages).

page.py defines the page layout, tree.py builds a B+tree from ordered entries, and writer.py writes a complete file.
meta.py, nodes.py and reader.py read files, which may be corrupt. snapshot_file.py inspects a snapshot. pyetcd keeps its
own state in RocksDB, and uses bbolt only to exchange data with etcd and its tools.
"""
