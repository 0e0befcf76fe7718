"""Start the server under test (the candidate) from a recording's snapshot, and send requests to that server."""
