"""Caches the parsed form (ParsedHeaders) of each header block, so that a repeated block is not validated again."""

from __future__ import annotations

from typing import Any, Final

from pyetcd.transport.http2.binary_headers import decode_timeout
from pyetcd.transport.http2.headers import Field, HeaderDecoder
from pyetcd.transport.http2.method_lookup import RequestResolver
from pyetcd.transport.http2.parsed_request_headers import ParsedHeaders

_MAX_BLOCKS: Final = 256
_MAX_BLOCK_SIZE: Final = 512
_MAX_FIELD_LISTS: Final = 256
_MAX_CACHED_FIELDS: Final = 32
_LONG_BLOCK: Final = 64 * 1024


class HeaderCache:
    """A cache of the decoded and validated request header blocks of one connection.

    The cache of encoded header blocks is cleared whenever HPACK's dynamic table changes, because the same bytes can
    then decode to different fields.
    """

    def __init__(self, resolver: RequestResolver) -> None:
        self.blocks: dict[bytes, ParsedHeaders] = {}
        """The ParsedHeaders of each encoded header block. The hot path reads this dict directly."""
        self._by_fields: dict[tuple[Field, ...], ParsedHeaders] = {}
        self.decoder = HeaderDecoder()
        self._resolver = resolver

    def decode(self, block: bytes) -> tuple[Field, ...]:
        """Decode a header block that does not open a stream, such as trailers, and return its fields."""
        changes = self.decoder.changes
        fields = self.decoder.decode(block)
        if self.decoder.changes != changes:
            self.blocks.clear()
        return fields

    def resolve_block(self, block: bytes) -> tuple[ParsedHeaders, float | None]:
        """Decode and validate a request's header block. Return its ParsedHeaders and its grpc-timeout in seconds."""
        headers = self.blocks.get(block)
        if headers is not None:
            return headers, headers.timeout
        decoder = self.decoder
        changes = decoder.changes
        fields = decoder.decode(block)
        headers = self._resolve_fields(fields, len(block))
        raw = decoder.timeout
        if decoder.changes != changes:
            self.blocks.clear()
        elif raw is None and len(block) <= _MAX_BLOCK_SIZE:
            _keep(self.blocks, block, headers, _MAX_BLOCKS)
        if raw is None:
            return headers, headers.timeout
        try:
            return headers, decode_timeout(raw)
        except ValueError:
            return self._resolver.resolve(fields, raw), None

    def _resolve_fields(self, fields: tuple[Field, ...], size: int) -> ParsedHeaders:
        headers = self._by_fields.get(fields) if size < _LONG_BLOCK else None
        if headers is None:
            headers = self._resolver.resolve(fields)
            if len(fields) <= _MAX_CACHED_FIELDS and size <= _MAX_BLOCK_SIZE:
                _keep(self._by_fields, fields, headers, _MAX_FIELD_LISTS)
        return headers


def _keep(known: dict[Any, ParsedHeaders], key: object, headers: ParsedHeaders, limit: int) -> None:
    if len(known) >= limit:
        known.clear()
    known[key] = headers
