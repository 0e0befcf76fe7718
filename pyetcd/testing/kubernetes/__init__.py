"""A Kubernetes control plane for tests (docs/guides/testing/kubernetes-operators.md)."""
