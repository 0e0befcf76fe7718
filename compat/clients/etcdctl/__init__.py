"""The test program for all etcdctl versions. The sibling directories ``etcdctl_*`` configure each version."""
