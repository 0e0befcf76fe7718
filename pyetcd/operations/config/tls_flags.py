"""Computes the effective client and peer TLS settings (docs/protocol/flags.md#server-flags).

Listeners, dialers and authentication all use the resulting TLSInfo, and must not interpret the flags again.
"""

from __future__ import annotations

from typing import Any

from pyetcd.operations.config.raw_flag_values import Settings
from pyetcd.transport.tls.settings import TLSInfo

CLIENT_FLAGS = frozenset(
    (
        "cert-file", "key-file", "client-cert-file", "client-key-file", "client-cert-auth", "client-crl-file",
        "client-cert-allowed-hostname", "trusted-ca-file",
    )
)  # fmt: skip
PEER_FLAGS = frozenset(
    (
        "peer-cert-file", "peer-key-file", "peer-client-cert-file", "peer-client-key-file", "peer-client-cert-auth",
        "peer-crl-file", "peer-trusted-ca-file", "peer-cert-allowed-cn", "peer-cert-allowed-hostname",
        "peer-skip-client-san-verification",
    )
)  # fmt: skip


def client_tls(settings: Settings) -> TLSInfo:
    """Return the TLS settings for client connections.

    The list of allowed common names has no command-line flag, and can be set only in a configuration file.
    """
    return _info(settings, "", "client-crl-file", "client-cert-")


def peer_tls(settings: Settings) -> TLSInfo:
    return _info(settings, "peer-", "peer-crl-file", "peer-cert-")


def uses_auto_tls(settings: Settings, prefix: str) -> bool:
    """Return whether automatic TLS is in effect. ``prefix`` is "peer-" for peer connections and "" for clients."""
    has_files = settings.text(f"{prefix}cert-file") or settings.text(f"{prefix}key-file")
    return settings.enabled(f"{prefix}auto-tls") and not has_files


def _info(settings: Settings, prefix: str, crl: str, allowed: str) -> TLSInfo:
    text = settings.text
    more: dict[str, Any] = settings.values
    common = TLSInfo(
        cipher_suites=settings.strings("cipher-suites"),
        min_version=text("tls-min-version"),
        max_version=text("tls-max-version"),
    )
    if uses_auto_tls(settings, prefix):  # As in etcd, automatic TLS replaces all certificate settings.
        return common._replace(self_signed=True)
    return common._replace(
        cert_file=text(f"{prefix}cert-file"),
        key_file=text(f"{prefix}key-file"),
        client_cert_file=text(f"{prefix}client-cert-file"),
        client_key_file=text(f"{prefix}client-key-file"),
        trusted_ca_file=text(f"{prefix}trusted-ca-file"),
        client_cert_auth=settings.enabled(f"{prefix}client-cert-auth"),
        crl_file=text(crl),
        allowed_cns=more.get(f"{allowed}allowed-cn", ()),
        allowed_hostnames=more.get(f"{allowed}allowed-hostname", ()),
        skip_client_san_verification=more.get(f"{prefix}skip-client-san-verification", False),
    )
