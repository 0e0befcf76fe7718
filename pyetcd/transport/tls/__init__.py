"""Certificates, TLS contexts and etcd's handshake checks. The net package handles the connections."""
