"""Sockets, TLS connections and the event loop. The http2 package interprets the bytes."""
