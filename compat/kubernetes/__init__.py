"""Tests Kubernetes on an etcd server, with the API server, the controller manager and Kubernetes's storage tests.

The modules, in reading order:

- ``build`` builds and caches the Kubernetes binaries.
- ``processes``, ``store`` and ``control_plane`` start the processes.
- ``api`` sends HTTPS requests, and ``run`` is the context that each step receives.
- ``objects``, ``read_checks``, ``expiry_checks`` and ``failures`` contain the steps.
- ``error_log`` reads the API server's error messages.
- ``program`` runs the steps in order, and ``storage`` runs the storage tests.
- ``report`` and ``__main__`` compare the two servers.
"""
