"""Access a running etcd cluster through its client API, for migration and backup. No pyetcd server is involved."""
