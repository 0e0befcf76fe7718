"""A member recovers from I/O errors, which strace injects into its file reads."""

import shutil
import subprocess
from contextlib import closing, contextmanager
from http.client import HTTPConnection

import pytest

from tests.clusters.raw_requests import get, put_all
from tests.servers import Server, command_under_test, etcdctl
from tests.upstream_tools import skip_or_fail

pytestmark = pytest.mark.all


@contextmanager
def failing_reads(server, when):
    fault = f"-einject=pread64:error=EIO:when={when}"
    command = ["strace", "-f", "-o/dev/null", "-etrace=pread64", fault, f"-p{server.pid}"]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as strace:
        try:
            if "attached" not in (line := strace.stderr.readline()):
                skip_or_fail(f"strace cannot attach to the server: {line}")
            yield
        finally:
            strace.terminate()


def status(server, path):
    return get(server.endpoint, path)[0]


def post(server, path, body):
    """Unlike etcdctl, this function does not retry."""
    with closing(HTTPConnection(server.endpoint, timeout=60)) as connection:
        connection.request("POST", f"/v3/{path}", body)
        return connection.getresponse().read()


@pytest.fixture
def server(tmp_path):
    if not shutil.which("strace"):
        skip_or_fail("strace is not installed")
    with Server(command_under_test(), tmp_path, ["--value-cache-bytes=0"]) as server:
        put_all(server.endpoint, [("k", "v" * 20_000)] * 40)
        etcdctl(server.endpoint, "defrag").check_returncode()
        yield server


@pytest.mark.parametrize("path", ["kv/range", "maintenance/hashkv", "maintenance/hash", "maintenance/snapshot"])
def test_member_is_unready_only_while_a_read_error_persists(server, path):
    body = b'{"key": "aw==", "revision": 20}'
    with failing_reads(server, "1+"):
        assert b"cannot read the database now" in post(server, path, body)
        assert [status(server, each) for each in ("/readyz", "/health", "/livez")] == [503, 503, 200]
    assert [status(server, each) for each in ("/readyz", "/health")] == [200, 200]
    assert b"cannot read" not in post(server, path, body)
    server.stop()
    assert "check the disk" in server.log_text() and "restore this member" not in server.log_text()


@pytest.mark.parametrize(("revision", "response"), [(30, b"has been compacted"), (40, b"header")])
def test_next_request_completes_a_compaction_that_a_read_error_has_stopped(server, revision, response):
    def hash_at_30():
        return etcdctl(server.endpoint, "endpoint", "hashkv", "--rev=30").stdout

    expected = hash_at_30()
    with failing_reads(server, "12+"):
        assert b"cannot read the database now" in post(server, "kv/compaction", b'{"revision": 30, "physical": true}')
    assert status(server, "/readyz") == 200
    assert response in post(server, "kv/compaction", b'{"revision": %d, "physical": true}' % revision)
    assert expected and hash_at_30() == expected
