"""A connection that fails because of this process is not blamed on the server."""

import subprocess
import sys

import pytest

WITHOUT_FILE_DESCRIPTORS = """
import encodings.idna, resource, sys
from pyetcd.grpc_client.endpoints import Endpoint
from pyetcd.grpc_client.sockets import is_local_failure, open_socket

resource.setrlimit(resource.RLIMIT_NOFILE, (3, 3))
try:
    open_socket(Endpoint(sys.argv[1], False), None, 1)
except OSError as error:
    print(is_local_failure(error), repr(error))
"""


@pytest.mark.parametrize("target", ["127.0.0.1:0", "localhost:0", "unix:missing"])
def test_lack_of_file_descriptors_is_a_local_failure_for_every_kind_of_address(target):
    output = subprocess.check_output([sys.executable, "-c", WITHOUT_FILE_DESCRIPTORS, target], text=True, timeout=60)
    assert output.startswith("True"), output
