"""What the backup knows of Kubernetes: its API server, and how it stores objects."""
