"""Read the values that an API server with ``--storage-compression-config`` (Kubernetes 1.38) has compressed.

After ``COMPRESSED``, a value has one byte for the algorithm, a little-endian CRC-32C of all other bytes, and the data.
The API server compresses a value before it encrypts the value.
"""

from __future__ import annotations

import zlib
from contextlib import suppress

import google_crc32c
from pyetcd.pb.varint import checked_varint

COMPRESSED = b"\0k8s"
UNCHANGED, DEFLATE = 0, 1
MAX_OBJECT_BYTES = 1536 * 1024  # The API server compresses only smaller objects.
_CORRUPT = "the compressed value is corrupt ({}). Use another revision of the object"


def decompress(value: bytes) -> bytes:
    """Return the object in a compressed value, or any other value unchanged.

    Raises ValueError if the value is corrupt or its algorithm is unknown.
    """
    if not value.startswith(COMPRESSED):
        return value
    head, checksum, data = value[:5], value[5:9], value[9:]
    if google_crc32c.value(head + data).to_bytes(4, "little") != checksum:
        raise ValueError(_CORRUPT.format("the checksum in its compression header does not match"))
    if (algorithm := head[-1]) not in (UNCHANGED, DEFLATE):
        raise ValueError(
            f"the object uses the unknown storage compression algorithm {algorithm}. Read the object through an API "
            "server (see 'pyetcd backup serve --kube-apiserver')"
        )
    return _inflate(data) if algorithm == DEFLATE else data


def _inflate(data: bytes) -> bytes:
    with suppress(ValueError, zlib.error):
        size, start = checked_varint(data, 0)
        stream = zlib.decompressobj(-zlib.MAX_WBITS)
        plain = stream.decompress(data[start:], MAX_OBJECT_BYTES)
        if len(plain) == size and stream.eof and not stream.unused_data:
            return plain
    raise ValueError(_CORRUPT.format("decompression does not yield an object of the declared size"))
