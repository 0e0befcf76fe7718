"""Conformance testing for any etcd-compatible server, by byte-for-byte comparison with recordings of etcd 3.7.1.

This package uses the generated protobuf messages but none of pyetcd's server code, so it can test any server.
"""

import os

if __name__ != "pyetcd.conformance":
    raise ImportError(
        "import this package as pyetcd.conformance. Importing it as conformance would load every class twice"
    )

os.environ.setdefault("GRPC_VERBOSITY", "NONE")  # keeps gRPC's own log messages out of the output
