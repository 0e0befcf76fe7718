"""Tokenizes a well-formed JSON value, and rejects invalid strings with protojson's messages."""

from __future__ import annotations

import re
from typing import NamedTuple

from pyetcd.go_compat.quote import quoted

_TOKEN = re.compile(
    rb'[ \t\r\n,]*(?:("[^"\\]*(?:\\.[^"\\]*)*")([ \t\r\n]*:)?|([{}\[\]])|([^\x00-\x20,:"{}\[\]]+))', re.DOTALL
)
_SIMPLE = {0x22: '"', 0x5C: "\\", 0x2F: "/", 0x62: "\b", 0x66: "\f", 0x6E: "\n", 0x72: "\r", 0x74: "\t"}
_BACKSLASH = 0x5C
_UNEXPECTED_EOF = "proto:\u00a0unexpected EOF"

NAME, STRING, BRACKET, WORD = range(4)


class JSONValueError(ValueError):
    """The JSON value is not valid for the message type. The error message matches protojson's."""


class Token(NamedTuple):
    kind: int
    raw: bytes
    position: int
    text: str
    """The decoded text of a name or a string."""


class TokenReader:
    """Reads the tokens of a JSON value in order."""

    __slots__ = ("_match", "_next", "value")

    def __init__(self, value: bytes) -> None:
        self.value = value
        self._match = _TOKEN.match
        self._next = 0

    def peek(self) -> bytes:
        """Return the first byte of the next token."""
        found = self._match(self.value, self._next)
        assert found is not None
        group = found.lastindex or 0
        start = found.start(1 if group == 2 else group)
        return self.value[start : start + 1]

    def read(self) -> Token:
        """Return the next token. Raises JSONValueError for a string that is not valid Unicode."""
        found = self._match(self.value, self._next)
        assert found is not None
        self._next = found.end()
        group = found.lastindex
        assert group is not None
        if group > 2:
            return Token(group - 1, found[group], found.start(group), "")
        raw = found[1]
        position = found.start(1)
        return Token(NAME if group == 2 else STRING, raw, position, self._text(raw, position))

    def skip(self) -> None:
        """Skip one JSON value. The strings in the skipped value are still validated."""
        depth = 0
        while True:
            token = self.read()
            if token.kind == BRACKET:
                depth += 1 if token.raw in b"{[" else -1
            if token.kind != NAME and depth == 0:
                return

    def error_at(self, position: int, text: str, kind: str = "") -> JSONValueError:
        """Return a JSONValueError whose message has protojson's format.

        The format is ``proto: (line L:C): text``, where L and C are the line and column of the byte offset
        ``position``. The space after ``proto:`` is a nonbreaking space, as in the etcd 3.7.1 binaries. Some other
        builds of etcd use a normal space.
        """
        before = self.value[:position]
        line = before.count(b"\n") + 1
        column = len(before[before.rfind(b"\n") + 1 :].decode("utf-8", "surrogateescape")) + 1
        return JSONValueError(f"proto:\u00a0{kind}(line {line}:{column}): {text}")

    def unexpected(self, token: Token) -> JSONValueError:
        return self.error_at(token.position, f"unexpected token {token.raw.decode()}", "syntax error ")

    def _text(self, raw: bytes, position: int) -> str:
        if _BACKSLASH not in raw:
            return self._decoded(raw[1:-1], position)
        parts = []
        at = 1
        while True:
            end = raw.find(b"\\", at)
            if end < 0:
                parts.append(self._decoded(raw[at:-1], position))
                return "".join(parts)
            parts.append(self._decoded(raw[at:end], position))
            char, at = self._escape(end, position, raw)
            parts.append(char)

    def _decoded(self, part: bytes, position: int) -> str:
        try:
            return part.decode()
        except UnicodeDecodeError:
            raise self.error_at(position, "invalid UTF-8 in string", "syntax error ") from None

    def _escape(self, at: int, position: int, raw: bytes) -> tuple[str, int]:
        """Decode the escape sequence at offset ``at`` of the JSON string ``raw``.

        Return the character and the offset at which the escape sequence ends. Raises JSONValueError for an unpaired
        UTF-16 surrogate.
        """
        simple = _SIMPLE.get(raw[at + 1])
        if simple is not None:
            return simple, at + 2
        code = int(raw[at + 2 : at + 6], 16)
        at += 6
        if not 0xD800 <= code < 0xE000:
            return chr(code), at
        rest = self.value[position + at : position + at + 6]  # protojson reads past the end of the string
        if len(rest) < 6:
            raise JSONValueError(_UNEXPECTED_EOF)
        low = int(rest[2:], 16) if re.fullmatch(rb"\\u[0-9A-Fa-f]{4}", rest) else 0
        if code >= 0xDC00 or not 0xDC00 <= low < 0xE000:
            raise self.error_at(position, f"invalid escape code {quoted(rest)} in string", "syntax error ")
        return chr(0x10000 + (code - 0xD800 << 10) + low - 0xDC00), at + 6
