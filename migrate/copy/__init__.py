"""The initial copy, which turns the source's data at one revision into a data directory."""
