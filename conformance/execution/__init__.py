"""Run test cases against a server, and record the responses."""
