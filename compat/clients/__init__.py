"""One directory per client. Each has a test program, and a ``client.toml`` that says how to build and run it."""
