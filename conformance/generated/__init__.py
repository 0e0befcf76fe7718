"""Generate request sequences that aim at boundaries, and compare the responses with those of a reference server."""
