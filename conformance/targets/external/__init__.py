"""Testing a server that is already running, without changing the data of its other clients."""
