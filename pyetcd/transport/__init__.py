"""The transport layer, which turns bytes into requests and responses into bytes."""
