"""Converts HTTP headers to the metadata and the timeout of a call."""

from __future__ import annotations

import re

from pyetcd.api.http.json_gateway.statuses import StatusError
from pyetcd.transport.http2.binary_headers import decode_binary
from pyetcd.transport.http2.grpc_method import Code, Metadata

_PERMANENT = re.compile(
    "accept(-charset|-language|-ranges)?|authorization|cache-control|content-type|cookie|date|expect|from|host|origin|"
    "if-((none-)?match|schedule-tag-match|(un)?modified-since)|max-forwards|pragma|referer|user-agent|via|warning"
)
_PREFIX = "grpc-metadata-"
_FATAL = {
    "": "there is an empty key in the header",
    "connection": "stream terminated by RST_STREAM with error code: PROTOCOL_ERROR",
}
_UNPRINTABLE = 'header key "authorization" contains value with non-printable ASCII characters'
_FORWARDED = ("x-forwarded-for", "x-forwarded-host")
_NAME = re.compile(r"[0-9a-z._-]*")
_TEXT = re.compile(r"[ -~]*")
_DIGITS = re.compile(r"[+-]?[0-9]+")
_UNITS = {"H": 3600 * 10**9, "M": 60 * 10**9, "S": 10**9, "m": 10**6, "u": 1000, "n": 1}


def metadata(path: bytes, headers: dict[str, str], peer_host: str) -> Metadata:
    """Convert HTTP request headers to gRPC metadata. The names in ``headers`` must be lowercase.

    Raises StatusError if a header is invalid.
    """
    fields: list[tuple[str, bytes]] = []
    for name, value in headers.items():
        if name in _FORWARDED:
            continue
        if name == "authorization":
            if _TEXT.fullmatch(value) is None:
                raise StatusError(Code.INTERNAL, _UNPRINTABLE)
            fields.append((name, value.encode()))
        if _PERMANENT.fullmatch(name) and name != "host":
            _add(fields, "grpcgateway-" + name, name, value)
        elif name.startswith(_PREFIX):
            _add(fields, name[len(_PREFIX) :], name, value)
    fields += _forwarded(headers, peer_host)
    return Metadata(path, b"", tuple((name.encode(), value) for name, value in fields))


def _add(fields: list[tuple[str, bytes]], key: str, name: str, value: str) -> None:
    """Add an HTTP header to the gRPC metadata in ``fields``, or skip the header if gRPC cannot carry it.

    ``name`` is the name of the HTTP header, and ``key`` is its name in the metadata. Raises StatusError if ``key`` is
    empty or is ``connection``, or if the value of a binary (``-bin``) header cannot be decoded.
    """
    if _NAME.fullmatch(key) is None:
        return
    if key in _FATAL:
        raise StatusError(Code.INTERNAL, _FATAL[key])
    if name.endswith("-bin"):
        try:
            fields.append((key, decode_binary(value.encode("latin-1"))))
        except ValueError as problem:
            raise StatusError(Code.INVALID_ARGUMENT, f"invalid binary header {name.title()}: {problem}") from None
    elif _TEXT.fullmatch(value):
        fields.append((key, value.encode()))


def _forwarded(headers: dict[str, str], peer_host: str) -> list[tuple[str, bytes]]:
    fields = []
    host = headers.get("x-forwarded-host") or headers.get("host", "")
    if host:
        fields.append(("x-forwarded-host", host.encode("latin-1")))
    hops = [hop for hop in (headers.get("x-forwarded-for"), peer_host) if hop]
    if hops:
        fields.append(("x-forwarded-for", ", ".join(hops).encode("latin-1")))
    return fields


def timeout(headers: dict[str, str]) -> float | None:
    """Return the request's timeout in seconds, or None if the request has no timeout.

    A negative result means that the timeout has already expired. Raises StatusError if the timeout header is invalid.
    """
    text = headers.get("grpc-timeout", "")
    if not text:
        return None
    unit, digits = _UNITS.get(text[-1]), text[:-1]
    if unit is None or _DIGITS.fullmatch(digits) is None or len(digits) > 1000 or int(digits).bit_length() > 63:
        raise StatusError(Code.INVALID_ARGUMENT, f"invalid grpc-timeout: {text}")
    nanoseconds = int(digits) * unit + (1 << 63) & (1 << 64) - 1  # Go's multiplication wraps around
    nanoseconds -= 1 << 63
    return nanoseconds / 1e9 if nanoseconds else None
