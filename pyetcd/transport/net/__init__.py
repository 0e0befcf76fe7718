"""Sockets, TLS connections and the event loop. The http2 package parses and builds the HTTP/2 traffic."""
