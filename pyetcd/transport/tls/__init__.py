"""TLS certificates, TLS contexts, and the checks that etcd performs during a handshake.

The package ``pyetcd.transport.net`` handles the connections themselves.
"""
