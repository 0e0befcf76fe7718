"""Certificate verification for HTTPS requests is the same on every Python version."""

from __future__ import annotations

import ssl
from http.client import HTTPSConnection
from pathlib import Path

import pytest

from pyetcd.grpc_client.credentials import BadCertificate
from pyetcd.grpc_client.https import https_context
from pyetcd.launch.certificates import Authority
from pyetcd.testing import Etcd
from tests.grpc_client.strict_ssl import without_key_identifiers  # noqa: F401  # pytest fixture
from tests.repository.source_files import ROOT, modules

OWN_AUTHORITY = {"pyetcd/launch/kube_apiserver.py"}
"""This module connects to an API server that it has started, and trusts only its certificate file."""


def http_status(url: str, context: ssl.SSLContext) -> int:
    connection = HTTPSConnection(url.removeprefix("https://"), timeout=60, context=context)
    connection.request("GET", "/version")
    try:
        return connection.getresponse().status
    finally:
        connection.close()


def test_certificate_of_the_test_server_passes_the_strict_checks_of_python():
    with Etcd(tls=True) as etcd:
        assert http_status(etcd.url, ssl.create_default_context(cafile=etcd.tls_files.ca)) == 200


@pytest.mark.usefixtures("without_key_identifiers")
def test_certificate_without_authority_key_identifier_is_trusted() -> None:
    with Etcd(tls=True) as etcd:
        files = etcd.tls_files
        with pytest.raises(ssl.SSLCertVerificationError):
            http_status(etcd.url, ssl.create_default_context(cafile=files[0]))
        assert http_status(etcd.url, https_context(*files)) == 200


def test_encrypted_private_key_raises_an_error_instead_of_prompting_for_a_password(tmp_path: Path) -> None:
    pair = Authority(tmp_path).issue("own")
    Path(pair.key).write_text("-----BEGIN ENCRYPTED PRIVATE KEY-----")
    with pytest.raises(BadCertificate, match="protected by a password"):
        https_context(None, pair.cert, pair.key)


def test_only_the_allowed_modules_call_ssl_create_default_context() -> None:
    found = {str(path.relative_to(ROOT)) for path, _ in modules() if "create_default_context" in path.read_text()}
    assert found == OWN_AUTHORITY
