"""``pyetcd backup``: continuous backup and point-in-time recovery (docs/guides/backup/point-in-time-recovery.md).

This package accesses the cluster only through the client API, so it can be used without the server. The caller
(pyetcd/cli/backup/) supplies the functions that read and write a member's files.
"""
