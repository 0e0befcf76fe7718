"""The gRPC and HTTP clients that send the requests of a case and expose the exact response bytes."""
