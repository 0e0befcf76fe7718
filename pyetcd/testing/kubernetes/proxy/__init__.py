"""The proxies between the API server and its clients, and between the API server and the network."""
