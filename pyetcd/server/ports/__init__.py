"""Binds the sockets and opens the ports, each with its protocols."""
