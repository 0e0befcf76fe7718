"""Splits a byte stream into JSON values, and reports syntax errors with the messages of Go's encoding/json.

The input can arrive in chunks of any size, and each byte is examined once. The values are not interpreted.
"""

from __future__ import annotations

import re
from collections.abc import Callable

from pyetcd.go_compat.quote import quoted_byte

DEPTH_LIMIT = 10_000

_SPACE = frozenset(b" \t\r\n")
_HEX = frozenset(b"0123456789abcdefABCDEF")
_DIGITS = frozenset(b"0123456789")
_ESCAPES = frozenset(b'bfnrt\\/"')
_LITERALS = {word[0]: word for word in (b"true", b"false", b"null")}
_BLANKS = re.compile(rb"[ \t\r\n]*")
_PLAIN = re.compile(rb'[^"\\\x00-\x1f]*')
_NUMERALS = re.compile(rb"[0-9]*")
_OBJECT_KEY, _OBJECT_VALUE, _ARRAY_VALUE = range(3)


class JSONSyntaxError(ValueError):
    """The exception for a JSON syntax error. The scanner cannot read any input that follows the error."""


class Scanner:
    """Splits bytes into JSON values.

    Pass bytes to ``feed``, and call ``next`` for each value. Call ``end`` at the end of the input.
    """

    __slots__ = ("_buffer", "_ended", "_error", "_position", "left", "stack", "state", "word")

    def __init__(self) -> None:
        self._buffer = bytearray()
        self._position = 0
        self._ended = False
        self._error: str | None = None  # Storing the exception would form a reference cycle.
        self.state: State = begin_value
        self.stack = bytearray()
        """The objects and arrays that enclose the current byte, outermost first."""
        self.word = b""
        self.left = 0

    @property
    def buffered(self) -> int:
        """The number of input bytes that ``next`` has not returned as a JSON value yet."""
        return len(self._buffer)

    def feed(self, data: bytes) -> None:
        self._buffer += data

    def end(self) -> None:
        self._ended = True

    def next(self) -> bytes | None:
        """Return the next JSON value without surrounding whitespace.

        Return None if more bytes are needed or if the input has ended.

        Raises JSONSyntaxError if the input is not valid JSON, or if the input ends in the middle of a value. After an
        error, every call raises the same error.
        """
        if self._error is not None:
            raise JSONSyntaxError(self._error)
        if self._position == 0:
            del self._buffer[: self._match_end(_BLANKS, 0)]
        try:
            done = self._scan()
        except JSONSyntaxError as fault:
            self._error = str(fault)
            raise
        if done:
            return self._pop_value()
        if self._ended and self._buffer:
            self._error = "unexpected EOF"
            raise JSONSyntaxError(self._error)
        return None

    def _match_end(self, pattern: re.Pattern[bytes], start: int) -> int:
        """Match ``pattern`` in the buffer at offset ``start``.

        Return the offset at which the match ends, or ``start`` if nothing matches.
        """
        # Do not return the match object, because a reference to that object could prevent resizing the buffer.
        found = pattern.match(self._buffer, start)
        return start if found is None else found.end()

    def _scan(self) -> bool:
        """Advance the scan position, and return whether a complete JSON value ends at the new position."""
        buffer = self._buffer
        position = self._position
        size = len(buffer)
        stack = self.stack
        while position < size:
            run = _RUNS.get(self.state)
            if run is not None:
                position = self._match_end(run, position)
                if position == size:
                    break
            byte = buffer[position]
            if self.state(self, byte):
                self._position = position
                return True
            position += 1
            if not stack and (byte == 0x7D or byte == 0x5D) and self.state is end_value:
                self._position = position
                return True
        self._position = position
        # A top-level number, literal or string can be terminated by the end of the input.
        return self._ended and bool(buffer) and not stack and self.state in _MAY_END

    def _pop_value(self) -> bytes:
        value = bytes(memoryview(self._buffer)[: self._position])
        del self._buffer[: self._position]
        self._position = 0
        self.state = begin_value
        return value


State = Callable[[Scanner, int], "bool | None"]
"""Consumes one byte, and returns True if a value ended before that byte. Raises JSONSyntaxError."""


def syntax_error(byte: int, context: str) -> JSONSyntaxError:
    return JSONSyntaxError(f"invalid character {quoted_byte(byte)} {context}")


def enter(scanner: Scanner, byte: int, kind: int, state: State) -> None:
    scanner.stack.append(kind)
    if len(scanner.stack) > DEPTH_LIMIT:
        raise syntax_error(byte, "exceeded max depth")
    scanner.state = state


def leave(scanner: Scanner) -> None:
    scanner.stack.pop()
    scanner.state = end_value


def begin_value(scanner: Scanner, byte: int) -> None:
    if byte in _SPACE:
        return
    if byte == 0x22:
        scanner.state = in_string
    elif byte == 0x7B:
        enter(scanner, byte, _OBJECT_KEY, begin_key_or_end)
    elif byte == 0x5B:
        enter(scanner, byte, _ARRAY_VALUE, begin_value_or_end)
    elif byte == 0x2D:
        scanner.state = negative
    elif byte == 0x30:
        scanner.state = zero
    elif byte in _DIGITS:
        scanner.state = integer
    elif byte in _LITERALS:
        scanner.word = _LITERALS[byte]
        scanner.left = 1
        scanner.state = in_literal
    else:
        raise syntax_error(byte, "looking for beginning of value")


def begin_value_or_end(scanner: Scanner, byte: int) -> None:
    if byte == 0x5D:
        leave(scanner)
    elif byte not in _SPACE:
        begin_value(scanner, byte)


def begin_key_or_end(scanner: Scanner, byte: int) -> None:
    if byte == 0x7D:
        leave(scanner)
    else:
        begin_key(scanner, byte)


def begin_key(scanner: Scanner, byte: int) -> None:
    if byte == 0x22:
        scanner.state = in_string
    elif byte not in _SPACE:
        raise syntax_error(byte, "looking for beginning of object key string")


def end_value(scanner: Scanner, byte: int) -> bool:
    stack = scanner.stack
    if not stack:
        return True
    scanner.state = end_value
    if byte in _SPACE:
        return False
    within = stack[-1]
    if within == _OBJECT_KEY:
        after_key(scanner, byte)
    elif within == _OBJECT_VALUE:
        after_pair(scanner, byte)
    else:
        after_element(scanner, byte)
    return False


def after_key(scanner: Scanner, byte: int) -> None:
    if byte != 0x3A:
        raise syntax_error(byte, "after object key")
    scanner.stack[-1] = _OBJECT_VALUE
    scanner.state = begin_value


def after_pair(scanner: Scanner, byte: int) -> None:
    if byte == 0x2C:
        scanner.stack[-1] = _OBJECT_KEY
        scanner.state = begin_key
    elif byte == 0x7D:
        leave(scanner)
    else:
        raise syntax_error(byte, "after object key:value pair")


def after_element(scanner: Scanner, byte: int) -> None:
    if byte == 0x2C:
        scanner.state = begin_value
    elif byte == 0x5D:
        leave(scanner)
    else:
        raise syntax_error(byte, "after array element")


def in_string(scanner: Scanner, byte: int) -> None:
    if byte == 0x22:
        scanner.state = end_value
    elif byte == 0x5C:
        scanner.state = escape
    else:
        raise syntax_error(byte, "in string literal")


def escape(scanner: Scanner, byte: int) -> None:
    if byte in _ESCAPES:
        scanner.state = in_string
    elif byte == 0x75:
        scanner.left = 4
        scanner.state = hexadecimal
    else:
        raise syntax_error(byte, "in string escape code")


def hexadecimal(scanner: Scanner, byte: int) -> None:
    if byte not in _HEX:
        raise syntax_error(byte, "in \\u hexadecimal character escape")
    scanner.left -= 1
    if not scanner.left:
        scanner.state = in_string


def negative(scanner: Scanner, byte: int) -> None:
    if byte not in _DIGITS:
        raise syntax_error(byte, "in numeric literal")
    scanner.state = zero if byte == 0x30 else integer


def zero(scanner: Scanner, byte: int) -> bool:
    """Scan the byte after a leading zero, where JSON allows no further digit."""
    if byte == 0x2E:
        scanner.state = point
    elif byte in b"eE":
        scanner.state = exponent_sign
    else:
        return end_value(scanner, byte)
    return False


def integer(scanner: Scanner, byte: int) -> bool:
    """Scan the byte that follows the digits of an integer. That byte can begin a fraction or an exponent."""
    return zero(scanner, byte)


def point(scanner: Scanner, byte: int) -> None:
    if byte not in _DIGITS:
        raise syntax_error(byte, "after decimal point in numeric literal")
    scanner.state = fraction


def fraction(scanner: Scanner, byte: int) -> bool:
    if byte in b"eE":
        scanner.state = exponent_sign
        return False
    return end_value(scanner, byte)


def exponent_sign(scanner: Scanner, byte: int) -> None:
    if byte in b"+-":
        scanner.state = exponent_begin
    else:
        exponent_begin(scanner, byte)


def exponent_begin(scanner: Scanner, byte: int) -> None:
    if byte not in _DIGITS:
        raise syntax_error(byte, "in exponent of numeric literal")
    scanner.state = exponent


def exponent(scanner: Scanner, byte: int) -> bool:
    return end_value(scanner, byte)


def in_literal(scanner: Scanner, byte: int) -> None:
    word = scanner.word
    if byte != word[scanner.left]:
        raise syntax_error(byte, f"in literal {word.decode()} (expecting '{chr(word[scanner.left])}')")
    scanner.left += 1
    if scanner.left == len(word):
        scanner.state = end_value


_RUNS: dict[State, re.Pattern[bytes]] = {
    in_string: _PLAIN,
    integer: _NUMERALS,
    fraction: _NUMERALS,
    exponent: _NUMERALS,
}
"""The states that skip a run of similar bytes with one regular expression."""
_MAY_END = frozenset((end_value, zero, integer, fraction, exponent))
