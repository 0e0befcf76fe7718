"""Converts revisions between packed integers and etcd's 17-byte or 18-byte keys (docs/protocol/files.md#buckets).

The packed form is ``main << 32 | sub << 1 | tombstone``. These integers sort in revision order, and the garbage
collector does not track them. ``sub`` has 31 bits, which allows two billion changes in one transaction.
"""

from __future__ import annotations

from typing import Final

MAIN_SHIFT: Final = 32
TOMBSTONE: Final = 1
SUB_MASK: Final = 0x7FFFFFFF

SUB_ZERO: Final = b"_" + bytes(8)


def pack(main: int, sub: int, tombstone: bool = False) -> int:
    """Return the packed form of one revision."""
    assert main >= 0 and 0 <= sub <= SUB_MASK
    return main << MAIN_SHIFT | sub << 1 | tombstone


def main_revision(packed: int) -> int:
    return packed >> MAIN_SHIFT


def sub_revision(packed: int) -> int:
    return packed >> 1 & SUB_MASK


def after(main: int) -> int:
    """Return the smallest packed revision that is greater than every change of ``main``: a bound for bisection."""
    return main + 1 << MAIN_SHIFT


def to_key(packed: int) -> bytes:
    """Return the key of the ``key`` bucket: 8 bytes main, ``_``, 8 bytes sub, and ``t`` for a tombstone."""
    main, sub = packed >> MAIN_SHIFT, packed >> 1 & SUB_MASK
    return main.to_bytes(8, "big") + b"_" + sub.to_bytes(8, "big") + (b"t" if packed & TOMBSTONE else b"")


def put_keys(main: int, sub: int, count: int) -> list[bytes]:
    """Return the keys of ``count`` puts of one revision, from ``sub`` on."""
    head = main.to_bytes(8, "big") + b"_"
    return [head + number.to_bytes(8, "big") for number in range(sub, sub + count)]


def tombstone_keys(main: int, sub: int, count: int) -> list[bytes]:
    """Return the keys of ``count`` tombstones of one revision, from ``sub`` on."""
    head = main.to_bytes(8, "big") + b"_"
    return [head + number.to_bytes(8, "big") + b"t" for number in range(sub, sub + count)]


def from_key(key: bytes) -> int:
    """Return the packed revision of a key of the ``key`` bucket; raises ValueError when it is none."""
    if len(key) not in (17, 18) or key[8] != 0x5F or key[17:] not in (b"", b"t"):
        raise ValueError(f"not a revision key: {key.hex()}")
    from_bytes = int.from_bytes
    return from_bytes(key[:8], "big") << MAIN_SHIFT | from_bytes(key[9:17], "big") << 1 | len(key) - 17


def main_key(main: int) -> bytes:
    """Return the 17-byte key of ``main`` with sub-revision 0, as used for scan bounds and for revisions in META."""
    return main.to_bytes(8, "big") + SUB_ZERO


def text(packed: int) -> str:
    """Return a revision as text: ``3.0``, or ``3.0(t)`` for a tombstone."""
    return f"{packed >> MAIN_SHIFT}.{sub_revision(packed)}" + ("(t)" if packed & TOMBSTONE else "")
