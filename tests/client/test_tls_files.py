"""Renewed, missing and half-written TLS files, and the messages for TLS failures."""

import shutil
from inspect import isawaitable
from pathlib import Path

import pytest

from pyetcd.client import AsyncClient, Client, Tls, Unavailable
from pyetcd.client.core import session
from pyetcd.launch.certificates import Authority
from pyetcd.launch.ports import free_port
from tests.client.conftest import TIMEOUT, command_of
from tests.servers import Server

pytestmark = pytest.mark.usefixtures("long_timeouts")
BOTH_CLIENTS = pytest.mark.parametrize("kind", [Client, AsyncClient])
EXPIRED = (-2, -1)


class SecureServer:
    """Upstream etcd with mutual TLS, and a second port without TLS."""

    def __init__(self, directory):
        self._directory = directory
        self.endpoint, self.plain = (f"127.0.0.1:{free_port()}" for _ in range(2))
        self.replace_authority()
        self.start()

    def replace_authority(self):
        self.authority = Authority(self._directory / "tls")
        self.tls = Tls(self.authority.file, *self.authority.issue("app", "app"))

    def start(self):
        own = self.authority.server()
        flags = [
            f"--listen-client-urls=https://{self.endpoint},http://{self.plain}",
            f"--cert-file={own.cert}", f"--key-file={own.key}",
            "--client-cert-auth", f"--trusted-ca-file={self.authority.file}",
        ]  # fmt: skip
        self._process = Server(command_of("etcd"), self._directory / "server", flags).__enter__()

    def stop(self):
        self._process.kill()


@pytest.fixture
def secure(tmp_path):
    server = SecureServer(tmp_path)
    yield server
    server.stop()


async def result(value):
    return await value if isawaitable(value) else value


@BOTH_CLIENTS
@pytest.mark.asyncio
async def test_watch_resumes_after_a_restart_with_a_new_ca_and_new_certificates(secure, kind):
    client = kind(secure.endpoint, tls=secure.tls)
    changes = await result(client.watch("a"))
    secure.replace_authority()
    await result(client.put("a", "1"))  # The server does not trust the new CA yet, so the connection must stay.
    assert (await result(changes.next(TIMEOUT))).text == "1"
    secure.stop()
    secure.start()
    with Client(secure.endpoint, tls=secure.tls) as other:
        other.put("a", "2")
    assert (await result(changes.next(TIMEOUT))).text == "2"
    await result(client.close())


@BOTH_CLIENTS
@pytest.mark.parametrize("damage", [Path.unlink, lambda file: file.write_bytes(file.read_bytes()[:100])])
@pytest.mark.asyncio
async def test_failover_and_reconnection_use_the_last_valid_files_while_the_key_is_unusable(secure, kind, damage):
    client = kind([f"127.0.0.1:{free_port()}", secure.endpoint], tls=secure.tls)
    damage(Path(secure.tls.key))
    await result(client.put("a", "1"))
    secure.stop()
    secure.start()
    assert (await result(client.get("a"))).text == "1"
    await result(client.close())


def test_connection_error_names_the_likely_tls_problem(secure, tmp_path, monkeypatch):
    monkeypatch.setattr(session, "PAUSE", TIMEOUT)  # The client makes one attempt and waits for the handshake.

    def failure(tls, endpoint=secure.endpoint, before=lambda: None):
        with Client(endpoint, tls=tls) as client, pytest.raises(Unavailable) as caught:
            before()
            client.put("a", "1")
        return str(caught.value)

    ca, other = secure.tls.ca, Authority(tmp_path / "other", "other")
    expired = secure.authority.issue("old", "old", days=EXPIRED)
    assert "client certificate" in failure(Tls(ca))
    assert "the client certificate" in failure(Tls(ca, *other.issue("app", "app")))
    assert f"{expired.cert} expired on" in failure(Tls(ca, *expired))
    assert "is not valid before" in failure(Tls(ca, *secure.authority.issue("early", "early", days=(1, 2))))
    assert "certificate is not trusted" in failure(secure.tls._replace(ca=other.file))
    assert "is for another name" in failure(secure.tls._replace(server_name="elsewhere"))
    assert "uses TLS on this port" in failure(secure.tls, secure.plain)
    assert "If the server requires TLS" in failure(None)
    half_renewed = failure(Tls(ca, *expired), before=lambda: shutil.copy(secure.tls.certificate, expired.cert))
    assert "still uses its earlier TLS files" in half_renewed and "does not match" in half_renewed
    secure.authority.issue("server", ips=["127.0.0.1"], days=EXPIRED)
    assert "server's certificate has expired" in failure(secure.tls)
