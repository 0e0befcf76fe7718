"""Read a remote cluster: its members, its keys and its changes."""
