"""The peer transport, which sends Raft messages and snapshots over HTTP/1.1 (docs/protocol/peers.md)."""
