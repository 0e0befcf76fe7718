"""OpenSSL contexts for outgoing connections, and the checks of the server's certificate.

This module imports the certificate libraries only at the first handshake. A member that does not use peer TLS therefore
needs 50 ms less CPU time to start.
"""

from __future__ import annotations

import ssl

from pyetcd.transport.tls.settings import TLSInfo


class ServerRejected(ConnectionError):
    """The server's certificate does not have the required names."""


class ClientContexts:
    """Provides the TLS context for outgoing connections to other members.

    The server's certificate is verified unless ``verify`` is False or the members use self-signed certificates.

    If ``match_common_name`` is True, the common name of a certificate without DNS names counts as a host name, as it
    does in gRPC's Python client. etcd does not accept such certificates from peers. If the argument is False, the
    caller must call ``verify_server``, which matches the host name by Go's rules. OpenSSL's rules would reject a short
    wildcard such as ``*.etcd``.

    ``handshakes`` counts the completed handshakes, which are the calls of ``verify_server``.
    """

    def __init__(self, info: TLSInfo, *, verify: bool = True, match_common_name: bool = True) -> None:
        self.handshakes = 0
        self._info = info
        self._verify = verify and not info.self_signed
        self._match_common_name = match_common_name
        self._files: tuple[bytes, ...] = ()
        self._context: ssl.SSLContext | None = None

    def current(self) -> ssl.SSLContext:
        """Return the context for a new handshake.

        The context is rebuilt if the certificate file, the key file or the trusted CA file has changed.

        Raises ConnectionError if one of those files is unreadable or invalid, or if no configured cipher suite is
        usable.
        """
        from pyetcd.transport.tls.certificate_files import TLSError, read_file

        try:
            files = tuple(map(read_file, filter(None, (*self._pair, self._info.trusted_ca_file))))
            if self._context is None or files != self._files:
                self._context, self._files = self._new_context(), files
        except TLSError as problem:
            raise ConnectionError(str(problem)) from None
        return self._context

    def verify_server(self, tls: ssl.SSLObject) -> None:
        """Check the certificate of the member that this member has connected to.

        Raises ServerRejected if the certificate does not match the host name, --peer-cert-allowed-cn or
        --peer-cert-allowed-hostname.
        """
        self.handshakes += 1
        info = self._info
        host = tls.server_hostname if self._verify and not self._match_common_name else None
        if host or info.allowed_cns or info.allowed_hostnames:
            from pyetcd.transport.tls.certificate_files import TLSError
            from pyetcd.transport.tls.client_certificate import read_certificate
            from pyetcd.transport.tls.verify_client import check_allowed, check_host

            try:
                certificate = read_certificate(tls.getpeercert(binary_form=True) or b"")
                if host:
                    check_host(certificate, host)
                check_allowed(certificate, info.allowed_cns, info.allowed_hostnames)
            except (TLSError, ValueError) as problem:
                raise ServerRejected(str(problem)) from None

    @property
    def _pair(self) -> tuple[str, str]:
        info = self._info
        return (info.client_cert_file or info.cert_file, info.client_key_file or info.key_file)

    def _new_context(self) -> ssl.SSLContext:
        """Create a client TLS context from the current certificate files and settings."""
        from pyetcd.transport.tls.certificate_files import read_ca_certs
        from pyetcd.transport.tls.contexts import choose_suites, load_pair, require_trusted_cert

        info = self._info
        # The context offers no application protocols (ALPN). If it offered h2, an etcd peer would select h2, although
        # etcd's peer port cannot serve HTTP/2.
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        choose_suites(context, info)
        if self._pair[0]:
            load_pair(context, *self._pair)
        if self._verify:
            context.check_hostname = context.hostname_checks_common_name = self._match_common_name
            require_trusted_cert(
                context, read_ca_certs(info.trusted_ca_file) if info.trusted_ca_file else None, ssl.Purpose.SERVER_AUTH
            )
        else:
            context.check_hostname = False
            context.verify_mode = ssl.CERT_NONE
        return context
