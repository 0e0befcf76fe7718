"""Run a concurrent workload on one store, and check the history that the clients observed."""
