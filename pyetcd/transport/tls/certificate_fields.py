"""Reads the few fields of an X.509 certificate that pyetcd needs (RFC 5280, section 4.1).

The cryptography package is stricter than Go and OpenSSL. It hides all extensions if one of them is irregular, and it
has deprecated the serial number 0, which the CAs of older kubeadm clusters have.
"""

from __future__ import annotations

from typing import NamedTuple

_INTEGER, _SEQUENCE, _VERSION, _EXTENSIONS = 0x02, 0x30, 0xA0, 0xA3
MALFORMED = "x509: malformed certificate"


class Element(NamedTuple):
    """A DER element. ``encoded`` consists of the tag, the length and the content."""

    tag: int
    content: bytes
    encoded: bytes


def elements(data: bytes) -> list[Element]:
    """Split ``data`` into consecutive DER elements. Raises ValueError if the data is malformed."""
    found, at = [], 0
    while at < len(data):
        tag, size = data[at : at + 2]
        start = at + 2 + max(size - 0x80, 0)
        end = start + (size if size < 0x80 else int.from_bytes(data[at + 2 : start]))
        if size == 0x80 or tag & 0x1F == 0x1F or end > len(data):
            raise ValueError(MALFORMED)
        found.append(Element(tag, data[start:end], data[at:end]))
        at = end
    return found


def sequence(data: bytes) -> list[Element]:
    """Return the elements of the DER sequence ``data``. Raises ValueError if the data is anything else."""
    (whole,) = elements(data)
    if whole.tag != _SEQUENCE:
        raise ValueError(MALFORMED)
    return elements(whole.content)


class CertificateFields(NamedTuple):
    """The fields of a certificate in DER. The keys of ``extensions`` are encoded object identifiers."""

    serial: Element
    subject: bytes
    public_key: bytes
    extensions: dict[bytes, bytes]


def read_fields(der: bytes) -> CertificateFields:
    """Split a certificate into its fields. Raises ValueError if the certificate is malformed."""
    try:
        signed, _, _ = sequence(der)
        serial, _, _, _, subject, key, *optional = (each for each in sequence(signed.encoded) if each.tag != _VERSION)
        listed = [
            sequence(each.encoded) for part in optional if part.tag == _EXTENSIONS for each in sequence(part.content)
        ]
        extensions = {name.content: value.content for name, *_, value in listed}
    except ValueError:
        raise ValueError(MALFORMED) from None
    if serial.tag != _INTEGER or len(extensions) != len(listed):
        raise ValueError(MALFORMED)
    return CertificateFields(serial, subject.encoded, key.encoded, extensions)
