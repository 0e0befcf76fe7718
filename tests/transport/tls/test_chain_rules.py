"""pyetcd and etcd accept the same unusual client certificates."""

import socket
import ssl
import subprocess
from contextlib import suppress
from http.client import HTTPException, HTTPSConnection

import pytest

from pyetcd.launch.certificates import Authority
from pyetcd.transport.tls.self_test import login_problems
from pyetcd.transport.tls.settings import TLSInfo
from tests.transport.tls.side_by_side import both

CA = "basicConstraints=CA:TRUE\nkeyUsage=keyCertSign\n"
EXCLUDING = CA + "nameConstraints=excluded;DNS:secret.a.example\n"
POLICY = "certificatePolicies=1.2.3.4\n"
REQUIRING = CA + POLICY + "policyConstraints=requireExplicitPolicy:0\n"
ROOT, CLIENT = ("", CA), ("", "keyUsage=digitalSignature\n")
# Each certificate has its options for `openssl x509`, and its extensions. The root is first.
ACCEPTED = {
    "usual": [ROOT, CLIENT],
    "rsa:1024": [ROOT, CLIENT],
    "root with serial 0 and SHA-224": [("-set_serial 0 -sha224", CA), CLIENT],
    "wildcard beside an excluded name": [("", EXCLUDING), ("", "subjectAltName=DNS:*.b.example")],
    "root that requires a policy": [("", REQUIRING), CLIENT],
    "policy that only a longer chain needs": [ROOT, ("", REQUIRING.replace("Policy:0", "Policy:2")), CLIENT],
    "required policy": [ROOT, ("", REQUIRING), ("", POLICY)],
}
REJECTED = {
    "rsa:1000": [ROOT, CLIENT],
    "SHA-224": [ROOT, ("-sha224", CLIENT[1])],
    "intermediate CA with SHA-224": [ROOT, ("-sha224", CA), CLIENT],
    "negative serial": [ROOT, ("-set_serial -5", CLIENT[1])],
    "root without basic constraints": [("", "keyUsage=keyCertSign"), CLIENT],
    "wildcard over an excluded name": [("", EXCLUDING), ("", "subjectAltName=DNS:*.a.example")],
    "another policy": [ROOT, ("", REQUIRING), ("", "certificatePolicies=1.2.3.5")],
    "missing policy": [ROOT, ("", REQUIRING), CLIENT],
}


def issue(folder, name, chain):
    """Return the root's certificate, and the client's chain file and key file."""
    folder.mkdir()
    for level, (options, extensions) in enumerate(chain):
        is_rsa = name.startswith("rsa") and level == len(chain) - 1
        key = name if is_rsa else "ec -pkeyopt ec_paramgen_curve:P-256"
        signer = f"-CA {level - 1}.crt -CAkey {level - 1}.key" if level else "-signkey 0.key"
        (folder / "extensions").write_text(extensions)
        for command in (
            f"req -newkey {key} -nodes -keyout {level}.key -out csr -subj /CN={folder.name}-{level}",
            f"x509 -req -in csr {signer} -extfile extensions -out {level}.crt {options}",
        ):
            subprocess.run(["openssl", *command.split()], cwd=folder, check=True, capture_output=True)
    root, *others = ((folder / f"{each}.crt").read_text() for each in range(len(chain)))
    (folder / "chain").write_text("".join(reversed(others)))
    return root, str(folder / "chain"), str(folder / f"{level}.key")


@pytest.fixture(scope="module")
def world(tmp_path_factory):
    folder = tmp_path_factory.mktemp("chains")
    chains = {
        name: issue(folder / str(number), name, chain)
        for number, (name, chain) in enumerate((ACCEPTED | REJECTED).items())
    }
    (folder / "roots").write_text("".join(root for root, *_ in chains.values()))
    server = Authority(folder).server()
    info = TLSInfo(cert_file=server.cert, key_file=server.key, trusted_ca_file=str(folder / "roots"))
    flags = f"--cert-file={server.cert}", f"--key-file={server.key}", f"--trusted-ca-file={folder}/roots"
    with both(folder, "--listen-client-urls=https://127.0.0.1:{client}", *flags) as sides:
        yield chains, sides, info


def is_served(server, chain, key):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.set_ciphers("DEFAULT:@SECLEVEL=0")
    context.load_cert_chain(chain, key)
    connection = HTTPSConnection("127.0.0.1", server.client_port, context=context, timeout=60)
    try:
        with suppress(ConnectionError, ssl.SSLError, HTTPException):
            connection.request("GET", "/version")
            return b"etcdserver" in connection.getresponse().read()
        return False
    finally:
        connection.close()


@pytest.mark.parametrize("name", ACCEPTED | REJECTED)
def test_client_is_served_only_if_etcd_serves_it_and_the_startup_check_agrees(name, world):
    chains, sides, info = world
    _, chain, key = chains[name]
    served = {side: is_served(server, chain, key) for side, server in sides.items()}
    assert served == dict.fromkeys(sides, name in ACCEPTED)
    assert bool(list(login_problems(info, chain, key))) == (name in REJECTED)


@pytest.mark.parametrize("name", [next(iter(ACCEPTED)), "SHA-224"])
def test_tls_1_2_client_that_offers_its_earlier_session_gets_the_same_verdict_again(name, world):
    chains, sides, _ = world
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.maximum_version = ssl.TLSVersion.TLSv1_2
    context.load_cert_chain(*chains[name][1:])
    session = None
    for _ in range(3):
        plain, response = socket.create_connection(("127.0.0.1", sides["ours"].client_port), timeout=60), b""
        with context.wrap_socket(plain, session=session) as connection:
            session = connection.session
            assert not connection.session_reused
            with suppress(ConnectionError, ssl.SSLError):
                connection.sendall(b"GET /version HTTP/1.0\r\n\r\n")
                response = b"".join(iter(lambda: connection.recv(4096), b""))
        assert (b"etcdserver" in response) == (name in ACCEPTED)
