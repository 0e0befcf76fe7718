"""Test an etcd server with the Kubernetes API server, the controller manager and the Kubernetes storage tests.

The test starts a Kubernetes control plane on the etcd server, and runs a series of checks against its API server.

The modules, in reading order:

- ``build`` builds and caches the Kubernetes binaries.
- ``processes``, ``etcd_backend`` and ``control_plane`` start the processes.
- ``api_client`` sends HTTPS requests to the API server.
- ``scenario_context`` defines the object that is passed to each check.
- ``write_checks``, ``read_checks``, ``ttl_and_gc_checks`` and ``restart_checks`` contain the checks.
- ``api_server_errors`` reads the API server's error messages.
- ``program`` runs the checks in order, and ``storage_suite`` runs the storage tests.
- ``report`` and ``__main__`` compare the results on upstream etcd and on pyetcd.
"""
