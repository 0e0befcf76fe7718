"""Migrate a running etcd cluster to pyetcd without losing a revision.

A migration can be rolled back.

This package is separate from the server. The package reads from the source cluster through the client API, and controls
the new pyetcd member only through the interfaces in mirror_interface.py.
"""

if __name__ != "pyetcd.migrate":
    raise ImportError("import this package as pyetcd.migrate; importing it as migrate would load every class twice")
