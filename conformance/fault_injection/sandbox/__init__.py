"""The test environment: namespaces, disks, a network, and the cluster that runs on them."""
