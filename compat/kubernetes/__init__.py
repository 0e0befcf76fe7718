"""Test an etcd server with the Kubernetes API server, the controller manager and the Kubernetes storage tests.

The modules, in reading order:

- ``build`` builds and caches the Kubernetes binaries.
- ``processes``, ``etcd_backend`` and ``control_plane`` start the processes.
- ``api_client`` sends HTTPS requests, and ``scenario_context`` is the context that each step receives.
- ``write_checks``, ``read_checks``, ``cleanup_checks`` and ``restart_checks`` contain the steps.
- ``api_server_errors`` reads the API server's error messages.
- ``program`` runs the steps in order, and ``storage_suite`` runs the storage tests.
- ``report`` and ``__main__`` compare the results on upstream etcd and on pyetcd.
"""
