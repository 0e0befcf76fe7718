"""Quotes strings and bytes as Go does in error messages."""

from __future__ import annotations

_NAMED = {7: "\\a", 8: "\\b", 9: "\\t", 10: "\\n", 11: "\\v", 12: "\\f", 13: "\\r", 0x5C: "\\\\"}


def _escaped(char: str, quote: str) -> str:
    code = ord(char)
    if 0xDC80 <= code <= 0xDCFF:  # a byte that is not valid UTF-8
        return f"\\x{code - 0xDC00:02x}"
    if char == quote:
        return "\\" + quote
    if code in _NAMED:
        return _NAMED[code]
    if char.isprintable():
        return char
    if code < 0x20 or code == 0x7F:
        return f"\\x{code:02x}"
    return f"\\u{code:04x}" if code < 0x10000 else f"\\U{code:08x}"


def quote(text: str) -> str:
    """Quote a string like Go's ``%q``, with double quotes, backslash escapes and numeric escapes."""
    # A client can send a megabyte, so each distinct character is escaped only once.
    return '"' + text.translate({ord(char): _escaped(char, '"') for char in set(text)}) + '"'


def quoted(raw: bytes) -> str:
    """Return ``raw`` as a quoted string, in the same format as Go's ``%q``."""
    return quote(raw.decode("utf-8", "surrogateescape"))


def quoted_byte(byte: int) -> str:
    """Return the character ``chr(byte)`` in single quotes, escaped as in a Go character literal."""
    return "'" + _escaped(chr(byte), "'") + "'"
