"""pyetcd: an etcd-compatible key-value store written in Python."""
