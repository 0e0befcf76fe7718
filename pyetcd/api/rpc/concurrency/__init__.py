"""The Lock and Election services, which use the other services in the same way as a client."""
