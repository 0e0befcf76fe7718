"""Chunked AES-256-GCM encryption with one key per file (docs/reference/archive-format.md#encryption)."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from io import BytesIO
from itertools import count, islice
from typing import BinaryIO

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from pyetcd.base.encryption_keys import SALT_BYTES, derive_key, key_check

from ..errors import CorruptArchive

FILE_HEADER = b"pyetcd encrypted 1\n"
TAG_BYTES = 16
CHUNK_BYTES = 1 << 20
START_BYTES = len(FILE_HEADER) + SALT_BYTES


class Cipher:
    """Encrypts and decrypts the files of one archive.

    Each file has its own encryption key, which is derived from ``key``, a random salt, the archive's ID and the file's
    name. Decryption therefore fails for a file that was renamed or was copied from another archive.

    Args:
        key: The archive's encryption key.
        archive_id: The archive's ID.
    """

    def __init__(self, key: bytes, archive_id: str) -> None:
        self._key = key
        self._archive_id = archive_id

    @property
    def key_check(self) -> str:
        """A non-secret value that is derived from the encryption key and stored in the archive.

        Comparing this value lets a reader distinguish a wrong key from a corrupt file.
        """
        return key_check(self._key, self._archive_id)

    def encrypt(self, name: str, plain: BinaryIO) -> Iterator[bytes]:
        salt = os.urandom(SALT_BYTES)
        aes = AESGCM(derive_key(self._key, salt, self._archive_id, name))
        yield FILE_HEADER + salt
        for nonce, chunk in _read_chunks(plain, CHUNK_BYTES):
            yield aes.encrypt(nonce, chunk, FILE_HEADER)

    def decrypt(self, name: str, file: BinaryIO, location: object) -> Iterator[bytes]:
        """Yield the decrypted chunks of the file ``name``.

        Raises CorruptArchive if the file was modified, truncated or renamed. The error message identifies the file as
        ``location/name``.
        """
        return self._decrypt(name, file.read(START_BYTES), _read_chunks(file, CHUNK_BYTES + TAG_BYTES), location)

    def decrypt_range(
        self, name: str, read: Callable[[int, int], bytes], start: int, size: int, location: object
    ) -> bytes:
        """Return ``size`` bytes of a file's plaintext from the offset ``start``, without decrypting the entire file.

        The method calls ``read(offset, size)`` to get the encrypted chunks that it needs.

        Raises CorruptArchive if one of those chunks was modified or truncated, or if the file was renamed.
        """
        first, stored = start // CHUNK_BYTES, CHUNK_BYTES + TAG_BYTES
        number = (start + size - 1) // CHUNK_BYTES - first + 1
        chunks = _read_chunks(BytesIO(read(START_BYTES + first * stored, number * stored)), stored, first)
        plain = b"".join(self._decrypt(name, read(0, START_BYTES), islice(chunks, number), location))
        return plain[start - first * CHUNK_BYTES :][:size]

    def _decrypt(
        self, name: str, beginning: bytes, chunks: Iterator[tuple[bytes, bytes]], location: object
    ) -> Iterator[bytes]:
        header, salt = beginning[: len(FILE_HEADER)], beginning[len(FILE_HEADER) :]
        aes = AESGCM(derive_key(self._key, salt, self._archive_id, name))
        try:
            for nonce, chunk in chunks:
                yield aes.decrypt(nonce, chunk, header)
        except InvalidTag:
            raise CorruptArchive(
                f"cannot decrypt {location}/{name}: the file was modified, truncated or renamed"
            ) from None


def _read_chunks(file: BinaryIO, size: int, first: int = 0) -> Iterator[tuple[bytes, bytes]]:
    """Read ``file`` in chunks of ``size`` bytes, and yield ``(nonce, chunk)`` pairs for AES-GCM.

    The chunks are numbered from ``first``. The last chunk is always shorter than ``size``, and may be empty.
    """
    for number in count(first):
        chunk = file.read(size)
        is_last = len(chunk) < size
        # The nonce ends with an end-of-file flag, so that decryption detects a truncated file.
        yield number.to_bytes(11, "big") + bytes([is_last]), chunk
        if is_last:
            return
