"""The Lock and Election services, which read and write keys through the other services, as a client does."""
