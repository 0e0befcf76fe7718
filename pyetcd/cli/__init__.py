"""The ``pyetcd`` command: the server, which accepts etcd's flags, and the subcommands, which are imported on demand."""
