"""``pyetcd envtest`` runs unchanged Go envtest suites, and injects faults (docs/guides/testing/envtest.md)."""
