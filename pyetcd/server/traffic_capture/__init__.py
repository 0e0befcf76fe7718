"""Captures client requests inside the server, for the access log and for traffic recordings."""
