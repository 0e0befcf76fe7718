"""Reading a kubeconfig file."""

import json
import sys

import pytest
from pyetcd.backup.errors import BackupError
from pyetcd.backup.partial_recovery.kubeconfig import read_kubeconfig


def write_kubeconfig(directory, user, encoding="utf-8"):
    config = {
        "clusters": [{"name": "prod", "cluster": {"server": "https://127.0.0.1:1"}}],
        "users": [{"name": "admin", "user": user}],
        "contexts": [{"name": "prod", "context": {"cluster": "prod", "user": "admin"}}],
        "current-context": "prod",
    }
    (directory / "config").write_text(json.dumps(config), encoding)
    return directory / "config"


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_token_file_is_found_relative_to_the_kubeconfig_file(tmp_path, encoding):
    (tmp_path / "token").write_text("abc\n")
    assert read_kubeconfig(write_kubeconfig(tmp_path, {"tokenFile": "token"}, encoding)).token == "abc"


def test_credential_plugin_receives_its_environment_and_provides_the_token(tmp_path):
    program = "import json, os; print(json.dumps({'status': {'token': os.environ['TOKEN']}}))"
    plugin = {
        "apiVersion": "client.authentication.k8s.io/v1",
        "command": sys.executable,
        "args": ["-P", "-c", program],
        "env": [{"name": "TOKEN", "value": "abc"}],
    }
    assert read_kubeconfig(write_kubeconfig(tmp_path, {"exec": plugin})).token == "abc"


@pytest.mark.parametrize(
    ("user", "context", "expected"),
    [
        ({}, "test", "no context named 'test'. Pass --context with one of: prod"),
        ({"as": "someone"}, "", "the as setting .* is not supported"),
        ({"client-certificate-data": "YWJj"}, "", "cannot load a certificate or key"),
        ({"exec": {"apiVersion": "v1", "command": "./missing"}}, "", "did not return credentials"),
    ],
)
def test_unknown_context_or_unusable_kubeconfig_credentials_raise_an_error_that_names_the_problem(
    tmp_path, user, context, expected
):
    with pytest.raises(BackupError, match=expected):
        read_kubeconfig(write_kubeconfig(tmp_path, user), context)


def test_syntax_error_does_not_reveal_the_contents_of_the_file(tmp_path):
    (tmp_path / "config").write_text("token: [private")
    with pytest.raises(BackupError, match="not a valid kubeconfig file") as raised:
        read_kubeconfig(tmp_path / "config")
    assert "[private" not in str(raised.value)
