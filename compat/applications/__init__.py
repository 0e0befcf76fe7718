"""Applications that store their data in etcd.

Each subdirectory has a test program and a ``client.toml``, like the subdirectories of ``compat/clients``.
"""
