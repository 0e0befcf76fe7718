"""Checks that a client certificate is not revoked, has an allowed name, and matches the client's address.

The first two checks run immediately. The address check may need DNS lookups, because a certificate may contain only
host names.
"""

from __future__ import annotations

import socket
from collections.abc import Iterable

from cryptography import x509

from pyetcd.transport.tls.certificate_fields import read_fields
from pyetcd.transport.tls.certificate_files import TLSError, read_file
from pyetcd.transport.tls.client_certificate import Certificate
from pyetcd.transport.tls.reverse_dns import host_names

_cached_lists: dict[str, tuple[bytes, frozenset[int]]] = {}


def check_allowed(certificate: Certificate, cns: tuple[str, ...], hostnames: tuple[str, ...]) -> None:
    """Raise TLSError if the certificate has none of the allowed names.

    The names come from --client-cert-allowed-hostname, --peer-cert-allowed-cn and --peer-cert-allowed-hostname.
    """
    if cns and certificate.common_name not in cns:
        raise TLSError("client certificate authentication failed")
    if hostnames and not any(certificate.covers(host) for host in hostnames):
        raise TLSError("client certificate authentication failed")


def check_host(certificate: Certificate, host: str) -> None:
    """Raise TLSError unless the certificate is valid for a server at ``host``."""
    if not certificate.covers(host):
        names = ", ".join(map(str, (*certificate.dns_names, *certificate.ip_addresses)))
        raise TLSError(f"x509: certificate is valid for {names or 'no names'}, not {host}")


def check_revoked(path: str, chain: Iterable[bytes]) -> None:
    """Raise TLSError if a certificate of ``chain`` is on the revocation list at ``path``.

    The list is read at every handshake. It must be DER, because etcd does not accept a PEM revocation list.
    """
    revoked = _revoked(path, read_file(path))
    for certificate in chain:
        serial = int.from_bytes(read_fields(certificate).serial.content, signed=True)
        if serial in revoked:
            serial_hex = abs(serial).to_bytes((serial.bit_length() + 7) // 8, "big").hex()
            raise TLSError(f"transport: certificate serial {serial_hex} revoked")


def _revoked(path: str, content: bytes) -> frozenset[int]:
    known = _cached_lists.get(path)
    if known is not None and known[0] == content:
        return known[1]
    try:
        serials = frozenset(entry.serial_number for entry in x509.load_der_x509_crl(content))
    except ValueError:
        raise TLSError("x509: malformed crl") from None
    _cached_lists[path] = content, serials
    return serials


def check_address(certificate: Certificate, address: str) -> tuple[str, ...]:
    """Check a client certificate against the client's source IP address, without DNS lookups.

    The peer ports and the metrics ports use this check. There are three possible results:

    - If the certificate lists ``address``, or has neither IP addresses nor DNS names, return an empty tuple.
    - If the certificate lists only other IP addresses and has no DNS names, raise TLSError.
    - Otherwise, return the certificate's DNS names, which the caller must verify with ``check_names``.
    """
    if not certificate.ip_addresses and not certificate.dns_names:
        return ()
    if certificate.ip_addresses:
        if certificate.covers(address):
            return ()
        if not certificate.dns_names:
            valid = ", ".join(map(str, certificate.ip_addresses))
            raise TLSError(f"x509: certificate is valid for {valid}, not {address}")
    return certificate.dns_names


def check_names(address: str, names: tuple[str, ...]) -> None:
    """Raise TLSError unless a reverse or forward DNS lookup links the client's IP ``address`` to any of ``names``.

    This function blocks.
    """
    error_text = ""
    try:
        if _reverse_lookup_matches(host_names(address), names):
            return
    except OSError:
        error_text = f" (lookup {address}: no such host)"
    for name in names:
        if name.startswith("*."):
            continue
        try:
            found = {str(entry[4][0]) for entry in socket.getaddrinfo(name, None)}
        except (OSError, UnicodeError):
            error_text = f" (lookup {name}: no such host)"
            continue
        if address in found:
            return
    listed = " ".join(f'"{name}"' for name in names)
    raise TLSError(f'tls: "{address}" does not match any of DNSNames [{listed}]{error_text}')


def _reverse_lookup_matches(known: Iterable[str], names: tuple[str, ...]) -> bool:
    """Return whether a reverse DNS lookup has found a host name that matches any of ``names``.

    ``known`` has the results of the lookup. A wildcard in ``names`` matches any number of labels.
    """
    endings = tuple(name[1:] for name in names if name.startswith("*."))
    return any(name in names or (endings and name.endswith(endings)) for name in known)
