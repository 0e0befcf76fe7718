"""With ``--compat-release``, the JSON gateway writes errors as that etcd version does."""

import json
from contextlib import closing
from http.client import HTTPConnection

import pytest

from tests.servers import LOW_BCRYPT_COST, Server, command_under_test
from tests.upstream_tools import require_tool

pytestmark = pytest.mark.all
BAD_TOKEN = {"Authorization": "invalid.1"}
FORM = {"Content-Type": "application/x-www-form-urlencoded", "X-HTTP-Method-Override": "POST"}
REQUESTS = {
    "service error": ("POST", "kv/put", "{}", {}),
    "failed login": ("POST", "auth/authenticate", '{"name":"a"}', {}),
    "trailers": ("POST", "kv/put", "{}", {"TE": "trailers"}),
    "invalid token": ("POST", "kv/range", '{"key":"YQ=="}', BAD_TOKEN),
    "truncated body": ("POST", "kv/put", "{", {}),
    "invalid timeout": ("POST", "kv/put", "{}", {"Grpc-Timeout": "<"}),
    "unknown path": ("POST", "unknown", "{}", {}),
    "wrong method": ("GET", "kv/put", "", {}),
    "invalid form": ("POST", "kv/put", "%zz", FORM),
    "stream with an invalid token": ("POST", "lease/keepalive", '{"ID":1}', BAD_TOKEN),
    "stream without a token": ("POST", "maintenance/snapshot", "{}", {}),
    "stream with a truncated body": ("POST", "lease/keepalive", "{", {}),
}


def send(server, method, path, body, headers):
    with closing(HTTPConnection(server.endpoint, timeout=60)) as connection:
        connection.request(method, f"/v3/{path}", body, headers)
        response = connection.getresponse()
        names = "Content-Type", "Www-Authenticate", "Trailer", "Transfer-Encoding"
        return response.status, [response.getheader(each) for each in names], response.read()


def errors(command, folder):
    with Server(command, folder, [LOW_BCRYPT_COST]) as server:
        for path, body in {
            "lease/grant": {"ID": 1, "TTL": 3600},
            "auth/user/add": {"name": "root", "password": "secret"},
            "auth/user/grant": {"user": "root", "role": "root"},
            "auth/enable": {},
        }.items():
            assert send(server, "POST", path, json.dumps(body), {})[0] == 200
        return {name: send(server, *request) for name, request in REQUESTS.items()}


@pytest.mark.parametrize("release", ["3.5", "3.6"])
def test_gateway_errors_equal_those_of_the_emulated_release(tmp_path, release):
    expected = errors([str(require_tool(f"etcd-{release}"))], tmp_path / "etcd")
    actual = errors([*command_under_test(), f"--compat-release={release}"], tmp_path / "pyetcd")
    if release == "3.6":  # The spaces between fields depend on the build of etcd.
        expected, actual = (repr(each).replace(', "', ',"') for each in (expected, actual))
    assert actual == expected
