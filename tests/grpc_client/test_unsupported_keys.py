"""The tools and the client name a key type that grpcio cannot use as the cause of a failed connection."""

import subprocess
from contextlib import closing
from pathlib import Path
from unittest.mock import Mock

import grpc
import pytest

from pyetcd.client.channels import Places, Tls, to_call_failed
from pyetcd.remote_cluster.client import STATUS, ClusterClient
from pyetcd.remote_cluster.connection_settings import AccessSettings
from pyetcd.remote_cluster.endpoint_selection import connect
from pyetcd.remote_cluster.errors import ClusterUnavailable
from tests.migrate.migration_process import upstream_server

KEYS = {
    "P-384": ("ec", "-pkeyopt", "ec_paramgen_curve:secp384r1"),
    "P-521": ("ec", "-pkeyopt", "ec_paramgen_curve:secp521r1"),
    "Ed25519": ("ed25519",),
}


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    """Return a server with mutual TLS. Each file NAME.pem in its directory has a trusted certificate and its key."""
    server = upstream_server(folder := tmp_path_factory.mktemp("keys"))
    for name, key in KEYS.items():
        request = "openssl", "req", "-x509", "-newkey", *key, "-nodes", "-keyout", "-", "-subj", f"/CN={name}"
        done = subprocess.run([*request, "-addext", "subjectAltName=IP:127.0.0.1"], check=True, capture_output=True)
        (folder / f"{name}.pem").write_bytes(done.stdout)
        with (folder / "ca.crt").open("ab") as authorities:
            authorities.write(done.stdout[done.stdout.index(b"-----BEGIN CERTIFICATE") :])
    use_key(server, "P-384")
    server.flags += (f"--listen-client-urls=https://{server.endpoint}", f"--trusted-ca-file={folder}/ca.crt")
    server.flags += (f"--cert-file={folder}/server.pem", f"--key-file={folder}/server.pem")
    with server:
        yield server


def use_key(server, name):
    Path(server.folder, "server.pem").write_bytes(Path(server.folder, f"{name}.pem").read_bytes())


def connect_tool(server, ca, pair):
    access = AccessSettings(ca=ca, certificate=pair, key=pair)
    with closing(ClusterClient([server.endpoint], access)) as client:
        connect(client, 0)


@pytest.mark.parametrize("name", ["P-521", "Ed25519"])
@pytest.mark.parametrize("owner", ["server", "client"])
def test_connection_error_names_the_unsupported_key_and_its_owner(server, owner, name):
    use_key(server, name if owner == "server" else "P-384")
    ca, pair = f"{server.folder}/ca.crt", f"{server.folder}/{name if owner == 'client' else 'P-384'}.pem"
    with pytest.raises(ClusterUnavailable, match=f"the {owner}'s TLS certificate has the key type {name}"):
        connect_tool(server, ca, pair)
    places = Places(server.endpoint, Tls(ca, pair, pair))
    with places.connect(server.endpoint).current() as channel, pytest.raises(grpc.RpcError) as raised:
        channel.unary_unary(STATUS)(b"", timeout=60)
    message = to_call_failed(raised.value, Mock(endpoint=server.endpoint), places).text
    assert f"The {owner}'s certificate" in message and "P-521 or Ed25519 key" in message


def test_missing_ca_is_reported_only_if_the_servers_key_is_usable(server):
    pair = f"{server.folder}/P-384.pem"
    for name, cause in (("P-521", "--auto-tls creates a P-521 key"), ("P-384", "is not trusted")):
        use_key(server, name)
        with pytest.raises(ClusterUnavailable, match=cause):
            connect_tool(server, "", pair)
    connect_tool(server, f"{server.folder}/ca.crt", pair)
