"""Migrate a running etcd cluster to pyetcd without losing a revision, with rollback.

This package is separate from the server. It reads the source through the client API, and it controls the mirroring
member only through the interfaces in mirror_interface.py.
"""

if __name__ != "pyetcd.migrate":
    raise ImportError("import this package as pyetcd.migrate; importing it as migrate would load every class twice")
