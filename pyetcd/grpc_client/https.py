"""TLS contexts for the HTTP API that etcd serves in addition to gRPC."""

from __future__ import annotations

import ssl

from pyetcd.grpc_client.credentials import File, check_files
from pyetcd.transport.tls.client_contexts import ClientContexts
from pyetcd.transport.tls.info import TLSInfo


def https_context(ca: File = None, certificate: File = None, key: File = None) -> ssl.SSLContext:
    """Build a TLS context. The arguments and errors are those of ``channel_credentials``.

    The context trusts the same CAs as Go. Python's default context gets stricter with each version. Since 3.13, it
    rejects certificates without an Authority Key Identifier.
    """
    check_files(ca, certificate, key)
    info = TLSInfo(cert_file=str(certificate or ""), key_file=str(key or ""), trusted_ca_file=str(ca or ""))
    return ClientContexts(info).current()
