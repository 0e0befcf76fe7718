"""TLS between pyetcd members. Both the client and the server must present a certificate with an allowed name."""

from __future__ import annotations

import asyncio
import ssl
from pathlib import Path

import pytest
from twisted.internet.defer import Deferred
from twisted.internet.protocol import Protocol

from pyetcd.consensus.rafthttp.dialer import Dialer
from pyetcd.consensus.rafthttp.headers import MemberIdentity
from pyetcd.launch.certificates import Authority
from pyetcd.transport.net.reactor.reactor import LoopReactor
from pyetcd.transport.tls.client_contexts import ClientContexts
from pyetcd.transport.tls.settings import TLSInfo
from tests.consensus.rafthttp.follower import Follower
from tests.consensus.rafthttp.local_peers import UnresponsivePeer, heartbeat, until
from tests.plugins.cleanup import after_test
from tests.servers import free_ports


class Certificates:
    """The certificates of members 1 and 2, with the given common names."""

    def __init__(self, folder: Path) -> None:
        self.authority = Authority(folder)

    def info(self, name: str, **more: tuple[str, ...]) -> TLSInfo:
        pair = self.authority.issue(name, name, ips=["127.0.0.1"])
        return TLSInfo(cert_file=pair.cert, key_file=pair.key, trusted_ca_file=self.authority.file, **more)  # type: ignore[arg-type]


def pair_of_members(first: TLSInfo, second: TLSInfo) -> tuple[Follower, Follower]:
    urls = [f"https://127.0.0.1:{next(free_ports)}" for _ in range(2)]
    one, two = (MemberIdentity(id, 7, "3.7.1", (url,)) for id, url in enumerate(urls, 1))
    return Follower(one, {2: urls[1]}, None, first), Follower(two, {1: urls[0]}, None, second)


async def dial(timeout: float, contexts: ClientContexts | None, url: str) -> None:
    loop = asyncio.get_running_loop()
    reactor = LoopReactor(loop)
    after_test.callback(reactor.close)
    await Deferred.fromCoroutine(Dialer(reactor, timeout, contexts).connect(url, Protocol())).asFuture(loop)


def test_members_exchange_messages_over_mutual_tls(tmp_path: Path) -> None:
    certificates = Certificates(tmp_path)

    async def main() -> None:
        one, two = pair_of_members(certificates.info("a"), certificates.info("b"))
        await until(lambda: len(one.transport.peers[2]._writers) == 2)
        one.transport.send([heartbeat(2)])
        await until(lambda: two.term == 1)
        one.close()
        two.close()

    asyncio.run(main())


def test_allowed_cn_is_checked_for_both_incoming_and_outgoing_peer_connections(tmp_path: Path) -> None:
    certificates = Certificates(tmp_path)
    choosy = certificates.info("member", allowed_cns=("member",))

    async def main() -> None:
        one, two = pair_of_members(choosy, certificates.info("stranger"))
        await until(lambda: len(one.rejected) > 3)
        assert {rejection.error for rejection in one.rejected} == {"client certificate authentication failed"}
        with pytest.raises(ConnectionError, match="client certificate authentication failed"):
            await dial(60, ClientContexts(choosy), two.transport.identity.peer_urls[0])
        assert not one.transport.peers[2].status.active_since
        one.close()
        two.close()

    asyncio.run(main())


def test_stalled_tls_handshake_times_out(tmp_path: Path) -> None:
    async def main() -> None:
        async with UnresponsivePeer() as deaf:
            contexts = ClientContexts(Certificates(tmp_path).info("a"))
            with pytest.raises(TimeoutError):
                await dial(0.05, contexts, deaf.url.replace("http:", "https:"))

    asyncio.run(main())


def test_https_connection_to_a_peer_fails_if_peer_tls_is_not_configured() -> None:
    with pytest.raises(ConnectionError, match="peer TLS is not configured"):
        asyncio.run(dial(1.0, None, "https://127.0.0.1:1"))


def test_changed_certificate_files_take_effect_on_the_next_handshake(tmp_path: Path) -> None:
    certificates = Certificates(tmp_path)
    contexts = ClientContexts(certificates.info("a"))
    first = contexts.current()
    assert contexts.current() is first
    certificates.info("a")
    assert contexts.current() is not first
    (tmp_path / "a.crt").unlink()
    with pytest.raises(ConnectionError, match="no such file"):
        contexts.current()


def test_tls_client_verifies_peer_certificates_unless_verification_is_disabled(
    tmp_path: Path,
) -> None:
    """Auto TLS needs to disable verification."""
    info = Certificates(tmp_path).info("a")
    assert ClientContexts(info, verify=False).current().verify_mode == ssl.CERT_NONE
    assert ClientContexts(info).current().verify_mode == ssl.CERT_REQUIRED
    assert ClientContexts(info).current().check_hostname
