"""Applications that store their data in etcd. Each directory has the same layout as those in clients/."""
