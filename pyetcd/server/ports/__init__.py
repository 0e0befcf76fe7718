"""Binds the member's sockets, and serves the appropriate protocols on each port."""
