"""The texts of the log messages that test harnesses and scripts wait for.

For the tools that depend on each message, see docs/protocol/logs-and-metrics.md#lines-others-wait-for.
"""

from __future__ import annotations

STARTING = "starting an etcd server"
READY = "ready to serve client requests"
SERVING_INSECURELY = "serving client traffic insecurely; this is strongly discouraged!"
SERVING_SECURELY = "serving client traffic securely"
LISTEN_FAILED = "listener failed"
NOW_SERVING = "now serving peer/client/metrics"
PUBLISHED = "published local member to cluster through raft"
RECEIVED_SIGNAL = "received signal; shutting down"
CLOSING = "closing etcd server"
CLOSED = "closed etcd server"
FINISHED_COMPACTION = "finished scheduled compaction"
SLOW_APPLY = "apply request took too long"
REQUEST_STATS = "request stats"
NO_CORRUPTION = "initial corruption checking passed; no corruption"
DATABASE_UNREADABLE = "failed to read the database; check the disk of this member"
DATABASE_CORRUPT = "the database on disk is corrupt; restore this member from a snapshot"
START_FAILED = "discovery failed"
"""The last message of a failed start, before exit status 1. etcd uses this text regardless of the cause."""
