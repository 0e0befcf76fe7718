"""Start the server under test from the snapshot in a traffic recording, and send requests to that server."""
