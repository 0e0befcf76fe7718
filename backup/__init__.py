"""``pyetcd backup``: continuous backup and point-in-time recovery (docs/guides/backup/point-in-time-recovery.md).

This package uses only etcd's client API and does not import the server. To read or build a snapshot file, it calls a
function that pyetcd/cli/backup/ passes in.
"""
