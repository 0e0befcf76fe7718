"""The peer transport: streams, single messages and snapshots over HTTP/1.1 (docs/protocol/peers.md)."""
