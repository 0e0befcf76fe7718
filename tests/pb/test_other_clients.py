"""pyetcd shares a process with other etcd clients, which define messages with the same names."""

from __future__ import annotations

import os
import subprocess
import sys
from importlib.util import find_spec

import pytest

from tests.upstream_tools import skip_or_fail

pytestmark = pytest.mark.all

USE_ETCD3 = """
with pyetcd.testing.Etcd() as etcd:
    with etcd3.client("127.0.0.1", etcd.port) as other:
        events, cancel = other.watch("b")
        other.put("a", "from etcd3", lease=other.lease(60))
        assert etcd.client().get("a").text == "from etcd3"
        etcd.client().put("b", "from pyetcd")
        assert next(events).value == other.get("b")[0] == b"from pyetcd"
        cancel()
"""
PRINT_DESCRIPTORS = """
from etcd3.etcdrpc import auth_pb2, kv_pb2, rpc_pb2
print([module.DESCRIPTOR.serialized_pb for module in (auth_pb2, kv_pb2, rpc_pb2)])
"""
REGISTER_DESCRIPTORS = """
from google.protobuf import descriptor_pool
from google.protobuf.internal import builder
other = {{}}
for file in {files}:
    builder.BuildTopDescriptorsAndMessages(descriptor_pool.Default().AddSerializedFile(file), "other", other)
"""
USE_DESCRIPTORS = """
from pyetcd.pb import rpc_pb2
assert rpc_pb2.PutRequest.FromString(other["PutRequest"](key=b"a").SerializeToString()).key == b"a"
with pyetcd.testing.Etcd() as etcd:
    assert etcd.client().put("a", "1") == 2
"""
both_orders = pytest.mark.parametrize("order", [1, -1], ids=["etcd3 first", "pyetcd first"])


def run(implementation: str, script: str) -> str:
    if find_spec("etcd3") is None:
        skip_or_fail("etcd3 is not installed: run `make test`")
    environment = {**os.environ, "PROTOCOL_BUFFERS_PYTHON_IMPLEMENTATION": implementation}
    done = subprocess.run([sys.executable, "-c", script], env=environment, capture_output=True, text=True, timeout=120)
    assert done.returncode == 0, done.stderr
    return done.stdout


@both_orders
def test_etcd3_library_works_with_the_embedded_server_if_both_use_pure_python_protobuf(order: int) -> None:
    run("python", "".join(["import etcd3\n", "import pyetcd.testing\n"][::order]) + USE_ETCD3)


@both_orders
def test_protobuf_descriptors_of_python_etcd3_and_pyetcd_do_not_conflict_under_native_protobuf(order: int) -> None:
    """Native protobuf rejects the generated code of etcd3 0.12, so this test loads only the descriptors of etcd3."""
    register = REGISTER_DESCRIPTORS.format(files=run("python", PRINT_DESCRIPTORS).strip())
    run("upb", "".join([register, "import pyetcd.testing\n"][::order]) + USE_DESCRIPTORS)
