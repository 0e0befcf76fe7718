"""Persistent storage: the WAL in etcd's format, the database in RocksDB, the data directory and the writer thread.

All stored data survives a power loss. The WAL is authoritative, and the database is a checkpoint of the WAL. Every
acknowledged write is in a synced WAL record, and the database on disk reflects a prefix of the log.
:mod:`pyetcd.storage.recovery` reconciles the WAL and the database at startup.
"""
