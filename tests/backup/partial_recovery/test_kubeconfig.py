"""Reading a kubeconfig file."""

import json
import sys

import pytest
import yaml
from pyetcd.backup.errors import BackupError
from pyetcd.backup.partial_recovery.kubeconfig import read_kubeconfig


def write_kubeconfig(directory, user, encoding="utf-8", **cluster):
    config = {
        "clusters": [{"name": "prod", "cluster": {"server": "https://127.0.0.1:1", **cluster}}],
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


def test_kubeconfig_with_tabs_or_a_closing_document_marker_is_read(tmp_path):
    path = write_kubeconfig(tmp_path, {"token": "abc"})
    config = json.loads(path.read_text())
    plain = yaml.safe_dump(config)
    for text in (plain + "---\n", plain.replace("abc", "abc\t"), json.dumps(config, indent="\t")):
        path.write_text(text)
        assert read_kubeconfig(path).token == "abc"


def test_credential_plugin_receives_the_exec_extension_of_the_cluster(tmp_path):
    program = (
        "import json, os; info = json.loads(os.environ['KUBERNETES_EXEC_INFO']);"
        "print(json.dumps({'status': info['spec']['cluster']['config']}))"
    )
    plugin = {"apiVersion": "v1", "command": sys.executable, "args": ["-P", "-c", program], "provideClusterInfo": True}
    extensions = [{"name": "client.authentication.k8s.io/exec", "extension": {"token": "abc"}}]
    assert read_kubeconfig(write_kubeconfig(tmp_path, {"exec": plugin}, extensions=extensions)).token == "abc"


@pytest.mark.parametrize(
    "user",
    [{"auth-provider": {"name": "oidc", "config": {"id-token": "abc"}}}, {"token": "abc", "tokenFile": "missing"}],
)
def test_stored_token_is_used_for_oidc_or_when_the_token_file_is_missing(tmp_path, user):
    assert read_kubeconfig(write_kubeconfig(tmp_path, user)).token == "abc"


def test_proxy_with_an_unsupported_scheme_is_rejected_with_an_alternative(tmp_path):
    with pytest.raises(BackupError, match="kubectl proxy"):
        read_kubeconfig(write_kubeconfig(tmp_path, {}, **{"proxy-url": "https://127.0.0.1:1"}))
