"""Chunked AES-256-GCM encryption with one key per file (docs/reference/archive-format.md#encryption)."""

from __future__ import annotations

import os
from collections.abc import Iterator
from itertools import count
from typing import BinaryIO

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

from ..errors import DamagedArchive

HEADING = b"pyetcd encrypted 1\n"
KEY_BYTES, SALT_BYTES, TAG_BYTES = 32, 32, 16
PIECE_BYTES = 1 << 20


class Cipher:
    """Binds each file to its name and to the ``archive`` ID, so that no file can be substituted for another."""

    def __init__(self, key: bytes, archive: str) -> None:
        self._key = key
        self._archive = archive

    @property
    def key_check(self) -> str:
        """A public value that distinguishes a wrong key from a corrupt file."""
        return self._derived(None, "key check").hex()

    def encrypted(self, name: str, plain: BinaryIO) -> Iterator[bytes]:
        salt = os.urandom(SALT_BYTES)
        aes = AESGCM(self._derived(salt, name))
        yield HEADING + salt
        for nonce, piece in _pieces(plain, PIECE_BYTES):
            yield aes.encrypt(nonce, piece, HEADING)

    def decrypted(self, name: str, file: BinaryIO, place: object) -> Iterator[bytes]:
        """Yield the decrypted chunks of a file.

        ``place`` is its location, for error messages. Raises DamagedArchive.
        """
        heading = file.read(len(HEADING))
        aes = AESGCM(self._derived(file.read(SALT_BYTES), name))
        try:
            for nonce, piece in _pieces(file, PIECE_BYTES + TAG_BYTES):
                yield aes.decrypt(nonce, piece, heading)
        except InvalidTag:
            raise DamagedArchive(
                f"cannot decrypt {place}/{name}: the file was modified, truncated or renamed"
            ) from None

    def _derived(self, salt: bytes | None, name: str) -> bytes:
        return HKDF(SHA256(), KEY_BYTES, salt, f"{self._archive}/{name}".encode()).derive(self._key)


def _pieces(file: BinaryIO, size: int) -> Iterator[tuple[bytes, bytes]]:
    """Yield each chunk with its nonce. The last chunk is shorter and is flagged, so that truncation is detected."""
    for number in count():
        piece = file.read(size)
        is_last = len(piece) < size
        yield number.to_bytes(11, "big") + bytes([is_last]), piece
        if is_last:
            return
