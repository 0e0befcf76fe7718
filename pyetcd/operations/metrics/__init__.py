"""The Prometheus metric families and the collectors that produce them."""
