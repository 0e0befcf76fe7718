"""Binds the member's sockets in the same order as etcd, and with the same error messages.

Peer sockets are bound first, then client sockets, and then metrics sockets. HTTP and HTTPS client URLs with the same
address share a socket. This module does not accept connections.
"""

from __future__ import annotations

import socket
from collections.abc import Iterable
from dataclasses import dataclass
from typing import TYPE_CHECKING

from pyetcd.errors import reason
from pyetcd.operations.config.config import Config
from pyetcd.operations.config.urls import Url
from pyetcd.operations.logs.logger import Logger
from pyetcd.transport.net.address import BACKLOG, Address, CannotListen, bind, host_port, parse_url
from pyetcd.transport.tls.cipher_suites import http2_suite_error, unknown_suite
from pyetcd.transport.tls.settings import TLSInfo

if TYPE_CHECKING:
    from pyetcd.transport.tls.contexts import ServerContexts

_BOTH = "cannot bind both --listen-client-urls and --listen-client-http-urls on the same url"
_NO_METRICS_PAIR = "client TLS key/cert (--cert-file, --key-file) must be provided for metrics secure url"


class ListenError(Exception):
    """A listener cannot be created.

    If the address could not be bound, ``flags`` names the command-line flags that set the address.
    """

    flags = ""


class ServingError(ListenError):
    """The listen addresses are valid, but the server cannot serve: TLS setup failed, or the member was removed."""


@dataclass(slots=True)
class BoundListener:
    """A bound socket and the protocols that it serves."""

    url: Url
    plain: bool = False
    contexts: ServerContexts | None = None
    """The TLS contexts, or None if TLS is not used."""
    http_only: bool = False
    secure: bool = False
    address: str = ""
    """The socket's address as ``host:port``, or an empty string until the socket is bound."""
    sock: socket.socket | None = None

    def listen_and_detach(self) -> socket.socket:
        """Start listening on the socket, and return the socket.

        The caller becomes responsible for closing the socket. Raises ListenError if the socket cannot listen, for
        example because another process has bound the same address and started listening first.
        """
        assert self.sock is not None
        try:
            self.sock.listen(BACKLOG)
        except OSError as error:  # two members that started together have bound the same address
            raise ListenError(f"listen tcp {self.address}: listen: {reason(error)}") from None
        taken, self.sock = self.sock, None
        return taken


class Listeners:
    """The bound sockets of a member.

    After ``bind`` is called, the lists ``peers``, ``clients`` and ``metrics`` contain the sockets of each kind.
    """

    def __init__(self, config: Config, log: Logger) -> None:
        self._config = config
        self._log = log
        self.peers: list[BoundListener] = []
        self.clients: list[BoundListener] = []
        self.metrics: list[BoundListener] = []

    @property
    def has_separate_http(self) -> bool:
        """True if --listen-client-http-urls sets separate sockets for HTTP.

        The other client sockets then serve only gRPC.
        """
        return bool(self._config.listen_client_http_urls)

    def bind(self) -> None:
        """Bind all sockets. If any socket cannot be bound, no socket stays bound.

        Raises ListenError if an address cannot be bound, or if the listen URLs or the TLS settings are invalid.
        """
        try:
            self._bind_peers()
            self._bind_clients()
            self._bind_metrics()
        except CannotListen as error:
            refused = ListenError(str(error))
            refused.flags = self._flags_for_failed_address()
            self.close()
            raise refused from None
        except ListenError:
            self.close()
            raise

    def _flags_for_failed_address(self) -> str:
        """Return the names of the command-line flags that specify the listen address for which binding failed."""
        if any(listener.sock is None for listener in self.peers):
            return "--listen-peer-urls"
        missing = [listener for listener in self.clients if listener.sock is None]
        if missing:
            return (
                "--listen-client-http-urls" if missing[0].http_only else "--listen-client-urls, --advertise-client-urls"
            )
        return "--listen-metrics-urls"

    def close(self) -> None:
        """Close the sockets that are bound but are not being served yet."""
        for listener in (*self.peers, *self.clients, *self.metrics):
            if listener.sock is not None:
                listener.sock.close()

    def _bind(self, listener: BoundListener, *, listen: bool = True) -> None:
        url = listener.url
        try:
            address = Address(url.scheme, "", 0, url.socket_path) if url.is_socket else parse_url(str(url))
        except ValueError as error:
            raise CannotListen(f"listen tcp {url.host}: {error}") from None
        peers = [peer.sock for peer in self.peers if peer.sock is not None]
        listener.sock = bind(address, self._config.socket_reuse_port, listen=listen, other_sockets=peers)
        listener.address = host_port(listener.sock)

    # -- peers -----------------------------------------------------------------------------------------------------

    def _bind_peers(self) -> None:
        config, log = self._config, self._log
        log.info("configuring peer listeners", listen_peer_urls=[str(url) for url in config.listen_peer_urls])
        _check_suites(config.peer_tls)
        info = self._with_auto_tls(config.peer_tls, config.peer_auto_tls, "peer", config.listen_peer_urls)
        if not info.empty:
            log.info("starting with peer TLS", tls_info=str(info), cipher_suites=list(info.cipher_suites))
        for url in config.listen_peer_urls:
            if url.scheme == "http":
                self._warn_plain(info, f"scheme is HTTP while {_FILES}", f"scheme is HTTP while --peer-{_AUTH}", url)
            listener = BoundListener(url, plain=not url.is_secure)
            self.peers.append(listener)
            try:
                self._bind_peer(listener, info)
            except (CannotListen, ListenError) as error:
                log.error("creating peer listener failed", error=str(error))
                raise

    def _bind_peer(self, listener: BoundListener, info: TLSInfo) -> None:
        """Bind a peer socket, but do not listen on it yet. Early connections are then refused instead of queued.

        Behind a proxy, listen at once. A proxy may not pass on the refusal, and the peer would wait for a timeout.
        """
        self._bind(listener, listen=self._config.has_peer_proxy)
        if listener.url.is_secure:
            if info.empty:
                raise ListenError(
                    f"cannot listen on TLS for {listener.address}: KeyFile and CertFile are not presented"
                )
            listener.contexts = self._contexts(info)

    # -- clients ---------------------------------------------------------------------------------------------------

    def _bind_clients(self) -> None:
        config, log = self._config, self._log
        log.info("configuring client listeners", listen_client_urls=[str(url) for url in config.listen_client_urls])
        _check_suites(config.client_tls)
        urls = (*config.listen_client_urls, *config.listen_client_http_urls, *config.inherited_client_urls)
        self.client_tls = info = self._with_auto_tls(config.client_tls, config.auto_tls, "client", urls)
        self._check_client_urls(urls, info)
        self.clients = list(self._grouped().values())
        for listener in self.clients:
            self._bind(listener)
        if not info.empty:
            log.info("starting with client TLS", tls_info=str(info), cipher_suites=list(info.cipher_suites))
        secure = [listener for listener in self.clients if listener.secure]
        if secure:
            self._secure_clients(secure, info)

    def bind_client(self, url: Url) -> BoundListener:
        """Bind an additional client socket while the member is running.

        Raises CannotListen if the address cannot be bound. Raises ListenError if ``url`` uses TLS and the TLS files for
        client connections cannot be loaded.
        """
        listener = BoundListener(url, plain=not url.is_secure, secure=url.is_secure)
        self._bind(listener)
        if url.is_secure:
            try:
                listener.contexts = self._contexts(self.client_tls)
            except ListenError:
                listener.listen_and_detach().close()
                raise
        return listener

    def _check_client_urls(self, urls: tuple[Url, ...], info: TLSInfo) -> None:
        for url in urls:
            if url.scheme in ("http", "unix"):
                plain = "scheme is http or unix while "
                self._warn_plain(info, plain + _FILES, f"{plain}--{_AUTH}", url)
            elif info.empty:
                raise ListenError(
                    f"TLS key/cert (--cert-file, --key-file) must be provided for client url {url} with HTTPS scheme"
                )

    def _grouped(self) -> dict[str, BoundListener]:
        """Return one listener for each client listen address, keyed by the address.

        The address of a Unix socket is its path.
        """
        listeners: dict[str, BoundListener] = {}
        for url in self._config.listen_client_urls:
            self._add(listeners.setdefault(_listen_address(url), BoundListener(url)), url)
        for url in self._config.listen_client_http_urls:
            listener = listeners.setdefault(_listen_address(url), BoundListener(url, http_only=True))
            if not listener.http_only:
                raise ListenError(f"{_BOTH} {url}")
            self._add(listener, url)
        return listeners

    @staticmethod
    def _add(listener: BoundListener, url: Url) -> None:
        listener.secure = listener.secure or url.is_secure
        listener.plain = listener.plain or not url.is_secure

    def _secure_clients(self, listeners: list[BoundListener], info: TLSInfo) -> None:
        contexts = self._serving_contexts(info)
        error_text = http2_suite_error(info.cipher_suites, info.min_version)
        for listener in listeners:
            if error_text is not None and (listener.http_only or not self.has_separate_http):
                self._log.error("Configure https server failed", error=error_text)
                raise ServingError(error_text)
            listener.contexts = contexts

    def _serving_contexts(self, info: TLSInfo) -> ServerContexts:
        try:
            return self._contexts(info)
        except ListenError as error:
            if self._config.enable_grpc_gateway:
                self._log.error("registerGateway failed", error=str(error))
            raise ServingError(str(error)) from None

    # -- metrics ---------------------------------------------------------------------------------------------------

    def _bind_metrics(self) -> None:
        for url in self._config.listen_metrics_urls:
            if url.is_secure and self.client_tls.empty:
                raise ListenError(_NO_METRICS_PAIR)
            listener = BoundListener(url, plain=not url.is_secure)
            self.metrics.append(listener)
            self._bind(listener)
            if url.is_secure:
                listener.contexts = self._contexts(self.client_tls)

    # -- certificates ----------------------------------------------------------------------------------------------

    def _contexts(self, info: TLSInfo) -> ServerContexts:
        from pyetcd.transport.tls.certificate_files import TLSError
        from pyetcd.transport.tls.contexts import ServerContexts  # not needed without TLS

        try:
            return ServerContexts(info, self._log)
        except TLSError as problem:
            raise ListenError(str(problem)) from None

    def _with_auto_tls(self, info: TLSInfo, auto_tls: bool, side: str, urls: Iterable[Url]) -> TLSInfo:
        """Return the TLS settings ``info``, with a self-signed certificate added if one is needed.

        ``auto_tls`` is the value of --auto-tls or --peer-auto-tls, and is used only for a warning.
        """
        if not info.self_signed:
            if auto_tls:
                self._log.warn(f"ignoring {side} auto TLS since certs given")
            return info
        from pathlib import Path

        from pyetcd.transport.tls.certificate_files import TLSError
        from pyetcd.transport.tls.self_signed import self_signed

        directory = Path(self._config.data_dir) / "fixtures" / side
        try:
            cert, key = self_signed(directory, _hosts(urls), self._config.self_signed_cert_validity, self._log)
        except TLSError as problem:
            raise AutoTLSError(f"failed to get {side} self-signed certs", str(problem)) from None
        return info._replace(cert_file=cert, key_file=key, client_cert_file=cert, client_key_file=key)

    def _warn_plain(self, info: TLSInfo, files: str, auth: str, url: Url) -> None:
        field = {"peer-url" if "HTTP" in files else "client-url": str(url)}
        if not info.empty:
            self._log.warn(files, field)
        if info.client_cert_auth:
            self._log.warn(auth, field)


class AutoTLSError(ListenError):
    """The self-signed certificate for automatic TLS (such as --auto-tls) cannot be created.

    ``message`` is the text of the fatal log message, and ``reason`` describes the underlying error.
    """

    def __init__(self, message: str, reason: str) -> None:
        super().__init__(reason)
        self.message = message


_FILES = "key and cert files are present; ignoring key and cert files"
_AUTH = "client-cert-auth is enabled; ignoring client cert auth for this URL"


def _check_suites(info: TLSInfo) -> None:
    unknown = unknown_suite(info.cipher_suites)
    if unknown is not None:
        raise ListenError(f'unexpected TLS cipher suite "{unknown}"')


def _listen_address(url: Url) -> str:
    return url.socket_path if url.is_socket else url.host


def _hosts(urls: Iterable[Url]) -> list[str]:
    return [url.hostname for url in urls if not url.is_socket]
