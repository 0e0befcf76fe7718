"""A listener's TLS policy: choosing the context, checking the client after the handshake, and reporting failures."""

from __future__ import annotations

import ssl
from collections.abc import Callable
from functools import partial
from typing import NamedTuple

from pyetcd.transport.tls.certificate_files import TLSError
from pyetcd.transport.tls.chain_rules import check_chain
from pyetcd.transport.tls.client_certificate import Certificate, read_certificate
from pyetcd.transport.tls.client_hello import ClientHello
from pyetcd.transport.tls.contexts import ServerContexts
from pyetcd.transport.tls.go_errors import unsupported_protocols, unsupported_versions
from pyetcd.transport.tls.verify_client import check_address, check_allowed, check_names, check_revoked

ALERT_PROTOCOL_VERSION, ALERT_INTERNAL_ERROR, ALERT_NO_PROTOCOL = 70, 80, 120
_NUMBERS = {"TLS1.2": 0x0303, "TLS1.3": 0x0304}


class ClientRejected(Exception):
    """The exception that is raised when the server rejects a TLS client.

    Attributes:
        alert: The TLS alert to send to the client. It is set only for a rejection before the handshake.
        certificate: The certificate that the client presented. It is set only for a rejection after the handshake.
    """

    def __init__(self, text: str, alert: int | None = None, certificate: Certificate | None = None) -> None:
        super().__init__(text)
        self.alert = alert
        self.certificate = certificate


class Rejection(NamedTuple):
    """The details of a rejected client, for the log."""

    remote: str
    server_name: str
    certificate: Certificate | None
    error: str
    quiet: bool
    """True if the client merely disconnected."""


RunOnThread = Callable[[partial[None], Callable[[BaseException | None], None]], Callable[[], None] | None]
"""A function ``run_on_thread(job, done)`` that runs ``job`` on another thread and calls ``done`` back on this one.

It may return a function that stops waiting for the job. ``done`` then receives an error.
"""


class TLSPolicy:
    """Accepts or rejects the TLS clients of one listening port.

    If ``verify_address`` is true, a client's certificate must match the client's source address. The peer ports and
    the metrics ports use this option.
    """

    def __init__(
        self,
        contexts: ServerContexts,
        rejected: Callable[[Rejection], None],
        *,
        verify_address: bool = False,
        run_on_thread: RunOnThread,
    ) -> None:
        self.rejected = rejected
        self._contexts = contexts
        self._info = contexts.info
        self._verify_address = verify_address
        self._run_on_thread = run_on_thread
        lowest = _NUMBERS[contexts.info.min_version or "TLS1.2"]
        highest = _NUMBERS[contexts.info.max_version or "TLS1.3"]
        self._versions = frozenset(range(lowest, highest + 1))

    def select_context(self, hello: ClientHello) -> ssl.SSLContext:
        """Return the context for a client that sent ``hello``.

        Raises ClientRejected if the client offers only unsupported TLS versions, or only application protocols other
        than h2 and http/1.1. Also raises ClientRejected if the server's certificate file or key file has become
        unusable.
        """
        if hello.versions and self._versions.isdisjoint(hello.versions):
            raise ClientRejected(unsupported_versions(hello.versions), ALERT_PROTOCOL_VERSION)
        if hello.protocols and not {"h2", "http/1.1"} & set(hello.protocols):
            raise ClientRejected(unsupported_protocols(hello.protocols), ALERT_NO_PROTOCOL)
        uses_tls_1_3 = _NUMBERS["TLS1.3"] in self._versions.intersection(hello.versions)
        may_resume = self._info.demands_certificate and hello.has_session_id and not uses_tls_1_3
        try:
            return self._contexts.current(without_sessions=may_resume)
        except TLSError as problem:
            raise ClientRejected(str(problem), ALERT_INTERNAL_ERROR) from None

    def check_client(
        self, tls: ssl.SSLObject, address: str, done: Callable[[Certificate | ClientRejected | None], None]
    ) -> Callable[[], None] | None:
        """Decide whether to accept a client after its TLS handshake.

        The callback ``done`` receives one of three values:

        - A ClientRejected exception, if the client is rejected.
        - The client's certificate, if the client is accepted with a certificate.
        - None, if the client is accepted and no certificate was requested or presented.

        If the check needs a DNS lookup, the callback runs after this method has returned. The return value is then a
        function that cancels the check.
        """
        leaf = tls.getpeercert(binary_form=True) if self._info.demands_certificate else None
        if leaf is None:
            done(None)
            return None
        certificate = None
        try:
            chain = presented_chain(tls, leaf)
            certificate = read_certificate(leaf)
            check_chain(tuple(tls.get_verified_chain()))
            check_allowed(certificate, self._info.allowed_cns, self._info.allowed_hostnames)
            names = check_address(certificate, address) if self._verify_address else ()
        except (TLSError, ValueError) as problem:
            done(ClientRejected(str(problem), None, certificate))
            return None
        if names:
            return self._check_dns_names(names, certificate, chain, address, done)
        done(self._unless_revoked(certificate, chain))
        return None

    def _unless_revoked(self, certificate: Certificate, chain: list[bytes]) -> Certificate | ClientRejected:
        if self._info.crl_file:
            try:
                check_revoked(self._info.crl_file, chain)
            except (TLSError, ValueError) as problem:
                return ClientRejected(str(problem), None, certificate)
        return certificate

    def _check_dns_names(
        self,
        names: tuple[str, ...],
        certificate: Certificate,
        chain: list[bytes],
        address: str,
        done: Callable[[Certificate | ClientRejected | None], None],
    ) -> Callable[[], None] | None:
        def answered(problem: BaseException | None) -> None:
            done(
                self._unless_revoked(certificate, chain)
                if problem is None
                else ClientRejected(str(problem), None, certificate)
            )

        return self._run_on_thread(partial(check_names, address, names), answered)


def presented_chain(tls: ssl.SSLObject, leaf: bytes) -> list[bytes]:
    """Return the DER certificates that the client sent, starting with the client's own certificate."""
    sent = tls.get_unverified_chain()
    return sent if leaf in sent else [leaf, *sent]
