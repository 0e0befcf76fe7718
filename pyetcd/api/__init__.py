"""The client-facing APIs: the gRPC services, the JSON gateway and the HTTP endpoints."""
