"""Run third-party clients against etcd and another server, and compare what the clients observe."""
