"""Migrate, copy and compare running etcd, pyetcd and kine clusters (docs/concepts/how-migration-works.md).

``methods`` has the four methods: a move to another cluster, a mirror that runs in this process, an export, and a
rolling replacement. The other packages are shared. ``preflight`` checks a plan, ``source`` reads a cluster, ``engine``
writes to another one, and ``switch`` runs the cutover and the rollback. The commands are in ``pyetcd.cli.migrate``.

This package is separate from the server. It reaches clusters over the network, and controls a mirror's member only
through the interfaces in mirror_interface.py.
"""

if __name__ != "pyetcd.migrate":
    raise ImportError("import this package as pyetcd.migrate; importing it as migrate would load every class twice")
