"""Decrypt NaCl's secretbox format (XSalsa20-Poly1305). The cryptography package has Poly1305, but no Salsa20."""

from __future__ import annotations

import struct

from cryptography.hazmat.primitives.poly1305 import Poly1305

_MASK = 0xFFFFFFFF
_COLUMNS = ((0, 4, 8, 12), (5, 9, 13, 1), (10, 14, 2, 6), (15, 3, 7, 11))
_ROWS = ((0, 1, 2, 3), (5, 6, 7, 4), (10, 11, 8, 9), (15, 12, 13, 14))
_STEPS = 10 * [
    step for a, b, c, d in _COLUMNS + _ROWS for step in ((b, a, d, 7), (c, b, a, 9), (d, c, b, 13), (a, d, c, 18))
]


def open_secretbox(key: bytes, data: bytes) -> bytes:
    """Decrypt ``data``, which consists of a nonce, an authentication tag and the ciphertext.

    Raises InvalidSignature if the key is wrong or the data is corrupt, and ValueError if a length is invalid.
    """
    if len(key) != 32 or len(data) < 40:
        raise ValueError(f"secretbox needs a 32-byte key and at least 40 bytes of data, got {len(key)} and {len(data)}")
    nonce, tag, ciphertext = data[:24], data[24:40], data[40:]
    mixed = _mix(_state(key, nonce[:16]))
    subkey = struct.pack("<8I", *(mixed[index] for index in (0, 5, 10, 15, 6, 7, 8, 9)))

    def block(number: int) -> bytes:
        state = _state(subkey, nonce[16:] + number.to_bytes(8, "little"))
        return struct.pack("<16I", *((a + b) & _MASK for a, b in zip(state, _mix(state), strict=True)))

    Poly1305.verify_tag(block(0)[:32], ciphertext, tag)
    stream = b"".join(map(block, range(len(ciphertext) // 64 + 2)))[32:]
    return bytes(a ^ b for a, b in zip(ciphertext, stream, strict=False))


def _state(key: bytes, position: bytes) -> tuple[int, ...]:
    return struct.unpack("<16I", b"expa" + key[:16] + b"nd 3" + position + b"2-by" + key[16:] + b"te k")


def _mix(state: tuple[int, ...]) -> list[int]:
    words = list(state)
    for target, first, second, shift in _STEPS:
        total = (words[first] + words[second]) & _MASK
        words[target] ^= (total << shift) & _MASK | total >> (32 - shift)
    return words
