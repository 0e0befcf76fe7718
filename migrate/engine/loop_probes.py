"""Encode a key prefix in the ID of an empty lease, with which an engine tests whether its writes return to it.

Every engine passes on the probes whose prefix overlaps its own. An ID has room only for a hash, so a probe consists of
one lease for each beginning of the prefix. From the highest bit, an ID has: MAGIC, a nonce (12 bits), whether the
prefix is complete (1), its length modulo 64 (6), and its hash (20).
"""

from __future__ import annotations

import secrets
from zlib import crc32

MAGIC, MAGIC_SHIFT = 0x707940, 39
NONCE_BITS, NONCE_SHIFT = 12, 27
IS_COMPLETE = 1 << 26
HASH_BITS = 20
PROBE_TTL = 17


def new_probe(prefix: bytes) -> list[int]:
    base = MAGIC << MAGIC_SHIFT | secrets.randbits(NONCE_BITS) << NONCE_SHIFT
    return [base | IS_COMPLETE | _code(prefix), *(base | _code(prefix[:size]) for size in range(1, len(prefix)))]


def is_probe(lease: int) -> bool:
    return lease >> MAGIC_SHIFT == MAGIC


def overlaps(probe: int, prefix: bytes) -> bool:
    """Return whether an engine that replicates ``prefix`` must pass this lease on."""
    sizes = range(len(prefix) + 1) if probe & IS_COMPLETE else [len(prefix)]
    return not prefix or any(probe % IS_COMPLETE == _code(prefix[:size]) for size in sizes)


def _code(prefix: bytes) -> int:
    return len(prefix) % 64 << HASH_BITS | crc32(prefix) % (1 << HASH_BITS)
