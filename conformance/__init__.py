"""Conformance testing for any etcd-compatible server, by byte-for-byte comparison with recordings of etcd 3.7.1.

This package uses the generated protobuf messages but none of pyetcd's server code, so it can test any server.
"""

import os

if __name__ != "pyetcd.conformance":
    raise ImportError("import pyetcd.conformance; the bare folder name would make a second copy of every class")

os.environ.setdefault("GRPC_VERBOSITY", "NONE")  # keeps gRPC's own log messages out of the output
