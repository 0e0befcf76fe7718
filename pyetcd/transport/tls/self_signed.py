"""Creates a self-signed certificate for --auto-tls and --peer-auto-tls.

The server reuses the certificate after a restart.
"""

from __future__ import annotations

import datetime
from collections.abc import Iterable
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from pyetcd.base.durable_files import write_atomically
from pyetcd.base.log_interface import LineLog
from pyetcd.transport.tls.certificate_files import TLSError, check_pair

_DIRECTORY_MODE = 0o700
_PEM = serialization.Encoding.PEM


def self_signed(directory: Path, hosts: Iterable[str], years: int, log: LineLog) -> tuple[str, str]:
    """Return ``(certificate path, key path)`` in ``directory``, and create both files unless they are a valid pair.

    A new certificate is valid for the names and addresses in ``hosts``. Its validity period in years is ``years``.

    Raises TLSError if ``years`` is 0. Raises OSError if the directory or the files cannot be created.
    """
    if years == 0:
        problem = "selfSignedCertValidity is invalid,it should be greater than 0"
        log.warn("cannot generate cert", error=problem)
        raise TLSError(problem)
    directory.mkdir(parents=True, exist_ok=True, mode=_DIRECTORY_MODE)
    cert, key = directory.absolute() / "cert.pem", directory.absolute() / "key.pem"
    if not _is_valid_pair(cert, key, log):
        _make(cert, key, hosts, years, log)
    return str(cert), str(key)


def _is_valid_pair(cert: Path, key: Path, log: LineLog) -> bool:
    """Return whether both files exist and match. A crash between the two writes can leave a mismatched pair."""
    try:
        check_pair(cert.read_bytes(), key.read_bytes())
    except FileNotFoundError:
        return False
    except TLSError as problem:
        log.warn("replacing an unusable self-signed certificate", path=str(cert), error=str(problem))
        return False
    return True


def _make(cert: Path, key: Path, hosts: Iterable[str], years: int, log: LineLog) -> None:
    begin = datetime.datetime.now(datetime.UTC)
    end = begin + datetime.timedelta(days=365 * years)
    not_after = end.isoformat(timespec="milliseconds").replace("+00:00", "Z")
    log.warn("automatically generate certificates", certificate_validity_bound_not_after=not_after)
    private = ec.generate_private_key(ec.SECP521R1())
    write_atomically(cert, _certificate(private, hosts, begin, end).public_bytes(_PEM).decode().rstrip())
    log.info("created cert file", path=str(cert))
    content = private.private_bytes(_PEM, serialization.PrivateFormat.TraditionalOpenSSL, serialization.NoEncryption())
    write_atomically(key, content.decode().rstrip())
    log.info("created key file", path=str(key))


def _certificate(
    private: ec.EllipticCurvePrivateKey, hosts: Iterable[str], begin: datetime.datetime, end: datetime.datetime
) -> x509.Certificate:
    name = x509.Name([x509.NameAttribute(NameOID.ORGANIZATION_NAME, "etcd")])
    usage = x509.KeyUsage(
        digital_signature=True, key_encipherment=True, crl_sign=True, content_commitment=False, data_encipherment=False,
        key_agreement=False, key_cert_sign=False, encipher_only=False, decipher_only=False,
    )  # fmt: skip
    builder = (
        x509.CertificateBuilder()
        .subject_name(name)
        .issuer_name(name)
        .public_key(private.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(begin)
        .not_valid_after(end)
        .add_extension(usage, critical=True)
        .add_extension(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH]), critical=False)
        .add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
    )
    return _for_hosts(builder, hosts).sign(private, hashes.SHA512())


def _for_hosts(builder: x509.CertificateBuilder, hosts: Iterable[str]) -> x509.CertificateBuilder:
    import ipaddress

    names: list[x509.GeneralName] = []
    for host in hosts:
        try:
            names.append(x509.IPAddress(ipaddress.ip_address(host)))
        except ValueError:
            names.append(x509.DNSName(host))
    if not names:
        return builder
    return builder.add_extension(x509.SubjectAlternativeName(names), critical=False)
