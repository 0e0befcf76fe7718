"""``pyetcd compat report``: how the clients in a recording use etcd."""
