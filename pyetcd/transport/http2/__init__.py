"""A server-side state machine for HTTP/2 and gRPC. It uses no socket, clock or event loop."""
