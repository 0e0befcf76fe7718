"""Generate certificates for tests: a CA, server and client certificates, and revocation lists."""

from __future__ import annotations

import datetime
import ipaddress
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import NamedTuple

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

SERVER, CLIENT = ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH
BOTH = (SERVER, CLIENT)
DAY = datetime.timedelta(days=1)
_SIGNS_CERTIFICATES = x509.KeyUsage(
    digital_signature=True, content_commitment=False, key_encipherment=False, data_encipherment=False,
    key_agreement=False, key_cert_sign=True, crl_sign=True, encipher_only=False, decipher_only=False,
)  # fmt: skip


class CertKeyPair(NamedTuple):
    """The paths of a certificate and its key."""

    cert: str
    key: str

    @property
    def serial(self) -> int:
        return x509.load_pem_x509_certificate(Path(self.cert).read_bytes()).serial_number


def _name(common_name: str | None, organizations: Iterable[str] = ()) -> x509.Name:
    values = [(NameOID.ORGANIZATION_NAME, each) for each in organizations] + [(NameOID.COMMON_NAME, common_name)]
    # Go accepts names of more than 64 characters, such as those of Kubernetes service accounts.
    return x509.Name([x509.NameAttribute(oid, value, _validate=False) for oid, value in values if value is not None])


class Authority:
    """A certificate authority that writes its files to a directory."""

    has_key_identifiers = True  # The default SSL context of Python 3.13 requires them, and the CA's key usage.

    def __init__(self, folder: Path, name: str = "test authority") -> None:
        self.folder = folder
        folder.mkdir(parents=True, exist_ok=True)
        self._key = ec.generate_private_key(ec.SECP256R1())
        self._name = _name(name)
        builder = self._builder(self._name, self._key, (-1, 30)).add_extension(x509.BasicConstraints(True, None), True)
        builder = builder.add_extension(_SIGNS_CERTIFICATES, True)
        self.file = self._write("ca", builder, self._key).cert

    def _builder(
        self, subject: x509.Name, key: ec.EllipticCurvePrivateKey, days: tuple[int, int]
    ) -> x509.CertificateBuilder:
        now = datetime.datetime.now(datetime.UTC)
        return (
            x509.CertificateBuilder()
            .subject_name(subject)
            .issuer_name(self._name)
            .public_key(key.public_key())
            .serial_number(x509.random_serial_number())
            .not_valid_before(now + days[0] * DAY)
            .not_valid_after(now + days[1] * DAY)
        )

    def _write(self, stem: str, builder: x509.CertificateBuilder, key: ec.EllipticCurvePrivateKey) -> CertKeyPair:
        pair = CertKeyPair(str(self.folder / f"{stem}.crt"), str(self.folder / f"{stem}.key"))
        if self.has_key_identifiers:
            builder = builder.add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), False)
            issuer = x509.AuthorityKeyIdentifier.from_issuer_public_key(self._key.public_key())
            builder = builder.add_extension(issuer, False)
        certificate = builder.sign(self._key, hashes.SHA256())
        Path(pair.cert).write_bytes(certificate.public_bytes(serialization.Encoding.PEM))
        Path(pair.key).write_bytes(
            key.private_bytes(
                serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
            )
        )
        return pair

    def issue(
        self,
        stem: str,
        common_name: str | None = None,
        *,
        dns: Iterable[str] = (),
        ips: Iterable[str] = (),
        usages: Sequence[x509.ObjectIdentifier] = BOTH,
        days: tuple[int, int] = (-1, 30),
        organizations: Iterable[str] = (),
    ) -> CertKeyPair:
        """Issue a certificate. Write the certificate to ``<stem>.crt`` and its key to ``<stem>.key``.

        Existing files are replaced.

        Args:
            dns, ips: The subject alternative names.
            usages: The extended key usages. The default allows both server and client authentication.
            days: The start and the end of the validity period, in days from now.
            organizations: The subject's organizations, which Kubernetes reads as groups.
        """
        key = ec.generate_private_key(ec.SECP256R1())
        builder = self._builder(_name(common_name, organizations), key, days)
        builder = builder.add_extension(x509.ExtendedKeyUsage(list(usages)), False)
        names: list[x509.GeneralName] = [x509.DNSName(name) for name in dns]
        names += [x509.IPAddress(ipaddress.ip_address(address)) for address in ips]
        if names:
            builder = builder.add_extension(x509.SubjectAlternativeName(names), False)
        return self._write(stem, builder, key)

    def server(self, stem: str = "server") -> CertKeyPair:
        return self.issue(stem, "server", dns=["localhost"], ips=["127.0.0.1"])

    def revoke(self, *serials: int, encoding: serialization.Encoding = serialization.Encoding.DER) -> str:
        """Write a certificate revocation list that revokes the serial numbers ``serials``. Return the file's path."""
        now = datetime.datetime.now(datetime.UTC)
        builder = x509.CertificateRevocationListBuilder().issuer_name(self._name)
        builder = builder.last_update(now - DAY).next_update(now + DAY)
        for serial in serials:
            entry = x509.RevokedCertificateBuilder().serial_number(serial).revocation_date(now - DAY)
            builder = builder.add_revoked_certificate(entry.build())
        path = self.folder / "crl"
        path.write_bytes(builder.sign(self._key, hashes.SHA256()).public_bytes(encoding))
        return str(path)
