"""``pyetcd backup``: continuous backup and point-in-time recovery (docs/guides/backup/point-in-time-recovery.md).

It knows the cluster only as clients do.  What a member's files look like is told to it by whoever calls it
(pyetcd/cli/backup/), because this package may be used without a server.
"""
