"""Where hunted servers run: namespaces, disks, a network, and the cluster on them."""
