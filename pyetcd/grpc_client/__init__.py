"""gRPC connections to etcd, shared by the client, migration, the conformance suite and discovery."""
