"""Pre-encoded response headers, built once per revision and term (docs/protocol/services.md#response-header)."""

from __future__ import annotations

from typing import Final

from pyetcd.pb.varint import varint

_LONGEST: Final = 10  # the maximum size of a varint in bytes


class ResponseHeaders:
    """Encodes the ``header`` field of a response: the tag, the length and the ResponseHeader."""

    __slots__ = ("_bytes", "_prefix", "_revision", "_revision_prefixes", "_suffix", "term")

    def __init__(self, cluster_id: int, member_id: int) -> None:
        self._prefix = b"\x08" + varint(cluster_id) + b"\x10" + varint(member_id)
        self._revision = -1
        self._bytes = b""
        self.set_term(0)

    def set_term(self, term: int) -> None:
        """Put ``term``, the term of the last applied entry, in all later response headers."""
        self.term = term
        self._suffix = b"\x20" + varint(term) if term else b""
        self._revision_prefixes = [self._revision_prefix(size) for size in range(_LONGEST + 1)]
        self._revision = -1

    def _revision_prefix(self, size: int) -> bytes:
        """Return the bytes of an encoded response header that come before the revision number.

        ``size`` is the length of the encoded revision number in bytes. The result depends on ``size`` because it
        includes the header's total length.
        """
        before = self._prefix + (b"\x18" if size else b"")
        return b"\x0a" + bytes((len(before) + size + len(self._suffix),)) + before

    def __call__(self, revision: int) -> bytes:
        if revision == self._revision:
            return self._bytes
        middle = varint(revision) if revision else b""
        prefix = self._revision_prefixes[len(middle)]
        self._revision = revision
        self._bytes = header = prefix + middle + self._suffix
        return header
