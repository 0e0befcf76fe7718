"""Encode and read the files of a recording, which are sequences of checksummed blocks that contain records.

A file can be read up to its last complete block, even while it is being written.
"""

from __future__ import annotations

import os
import struct
import zlib
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from pyetcd.base.encryption_keys import SALT_BYTES, derive_key

from .records import RecordingError

CALLS_FILE: Final = "calls.bin"
CHANGES_FILE: Final = "changes.bin"
SNAPSHOT_FILE: Final = "snapshot.db"
ENCRYPTED_SNAPSHOT_FILE: Final = "snapshot.bin"

FILE_HEADER: Final = b"pyetcd traffic 1\n"
FRAME: Final = struct.Struct("<II")
"""The size of a block in bytes, and its CRC-32."""
STORED: Final = b"\0"
COMPRESSED: Final = b"\1"

RECORD: Final = struct.Struct("<BiIddII")
"""The kind, code, number, time and start time of a record, and the sizes of the two byte strings that follow."""
ORIGIN: Final = 1
CALL: Final = 2
OPENED: Final = 3
REQUEST: Final = 4
RESPONSE: Final = 5
CLOSED: Final = 6
UNDECODED: Final = 7
EVENTS: Final = 8
POLL: Final = 9
HASH: Final = 10
END: Final = 11


class BlockEncoder:
    """Encodes the blocks of one file. An empty ``key`` disables encryption.

    Write the bytes in the attribute ``header`` to the file before the first block.
    """

    def __init__(self, key: bytes, recording: str, name: str, *, compress: bool) -> None:
        salt = os.urandom(SALT_BYTES)
        self.header = FILE_HEADER + salt
        self._cipher = _BlockCipher(key, salt, recording, name) if key else None
        self._compress = compress

    def pack(self, *parts: bytes, is_urgent: bool = False) -> bytes:
        """Return ``parts`` as the payload of a block, compressed if compression is enabled and not ``is_urgent``."""
        if self._compress and not is_urgent:
            return COMPRESSED + zlib.compress(b"".join(parts), 1)
        return b"".join((STORED, *parts))  # Unlike +, join releases the GIL while it copies a large block.

    def frame(self, packed: bytes) -> bytes:
        """Build a file block from ``packed``, which is the output of the ``pack`` method.

        The data is encrypted if an encryption key is set. The block starts with the data's size and checksum.

        The caller must write every returned block in order, because decryption depends on each block's sequence number.
        """
        block = self._cipher.encrypt(packed) if self._cipher else packed
        return b"".join((FRAME.pack(len(block), zlib.crc32(block)), block))


def read_blocks(path: Path, key: bytes, recording: str) -> Iterator[bytes]:
    """Yield the data of each complete block.

    Raises:
        RecordingError: If the file has an unknown header, or a block has a wrong checksum or cannot be decrypted or
            decompressed. An incomplete last block is not an error.
        OSError: If the file cannot be read.
    """
    with path.open("rb") as file:
        end = os.fstat(file.fileno()).st_size
        if file.read(len(FILE_HEADER)) != FILE_HEADER:
            raise corruption_error(path, "the file has an unknown header")
        salt = file.read(SALT_BYTES)
        cipher = _BlockCipher(key, salt, recording, path.name) if key else None
        while (offset := file.tell()) + FRAME.size <= end:
            size, checksum = FRAME.unpack(file.read(FRAME.size))
            if not size or offset + FRAME.size + size > end:  # After a power loss, a file can end with zeros.
                return
            block = file.read(size)
            try:
                if zlib.crc32(block) != checksum:
                    raise ValueError("checksum mismatch")
                packed = cipher.decrypt(block) if cipher else block
                data = zlib.decompress(packed[1:]) if packed.startswith(COMPRESSED) else packed[1:]
            except (ValueError, zlib.error) as problem:
                raise corruption_error(path, f"{problem} in the block at offset {offset}") from None
            yield data


def corruption_error(path: Path, problem: str) -> RecordingError:
    return RecordingError(f"{path} is corrupt: {problem}. Use another copy of the recording, or record again")


class _BlockCipher:
    """Encrypts and decrypts the blocks of one file with AES-256-GCM, using a key that is derived for that file.

    The nonce is the block's sequence number, so reordered blocks fail to decrypt.
    """

    def __init__(self, key: bytes, salt: bytes, recording: str, name: str) -> None:
        from cryptography.hazmat.primitives.ciphers.aead import AESGCM

        self._aes = AESGCM(derive_key(key, salt, recording, name))
        self._blocks = 0

    def encrypt(self, plain: bytes) -> bytes:
        return self._aes.encrypt(self._next_nonce(), plain, FILE_HEADER)

    def decrypt(self, block: bytes) -> bytes:
        from cryptography.exceptions import InvalidTag

        try:
            return self._aes.decrypt(self._next_nonce(), block, FILE_HEADER)
        except InvalidTag:
            raise ValueError("decryption failed") from None

    def _next_nonce(self) -> bytes:
        self._blocks += 1
        return self._blocks.to_bytes(12, "big")
