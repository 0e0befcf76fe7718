"""``pyetcd backup``: an archive beside any etcd that can give back every revision since it began (docs/backup.md).

It knows the cluster only as clients do.  What a member's files look like is told to it by whoever calls it
(pyetcd/cli/backup/), because this package may be used without a server.
"""
