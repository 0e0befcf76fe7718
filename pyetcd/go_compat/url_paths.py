"""Parses HTTP request targets as Go's net/url and ServeMux do: escaping, path cleaning, redirects and query values."""

from __future__ import annotations

import posixpath
import re
from urllib.parse import unquote, unquote_plus, unquote_to_bytes

_BAD_ESCAPE = re.compile(r"%(?![0-9A-Fa-f]{2})")
_KEPT = frozenset("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_.~$&+,/:;=@")
_VALID_ENCODED = _KEPT | frozenset("!'()*[]%")
_HTML = {"&": "&amp;", "<": "&lt;", ">": "&gt;", '"': "&#34;", "'": "&#39;"}


class BadTarget(ValueError):
    """An invalid HTTP request target, to which Go responds with status 400."""


def split_target(target: str) -> tuple[str, str]:
    """Split an HTTP request target into its escaped path and its raw query.

    ``target`` must be decoded as Latin-1, so that each character stands for one byte of the request.

    Raises BadTarget if the target is neither an absolute URL nor a path that starts with "/". Also raises BadTarget if
    the path has an invalid percent escape, or if the path or the query has a control character.
    """
    absolute = re.match(r"[A-Za-z][A-Za-z0-9+.-]*://[^/?]*", target)
    if absolute:
        target = target[absolute.end() :]
    elif not target.startswith("/"):
        raise BadTarget(target)
    path, _, query = target.partition("?")
    if _BAD_ESCAPE.search(path) or re.search(r"[\x00-\x1f\x7f]", target):
        raise BadTarget(target)
    return escaped_path(path), query


def authority(target: str) -> str:
    """Return the host in the HTTP request target ``target``, or "" if the target is not an absolute URL.

    A host in the request target takes precedence over the Host header.
    """
    absolute = re.match(r"[A-Za-z][A-Za-z0-9+.-]*://([^/?]*)", target)
    return absolute[1] if absolute else ""


def escaped_path(path: str) -> str:
    """Return the path unchanged if it is validly escaped. Otherwise, decode it and escape it as Go does."""
    if _VALID_ENCODED.issuperset(path):
        return path
    return escape(unquote_to_bytes(path.encode("latin-1")).decode("latin-1"))


def escape(path: str) -> str:
    return "".join(c if c in _KEPT else f"%{ord(c):02X}" for c in path)


def clean(path: str) -> str:
    """Remove dot segments and repeated slashes from a path, but keep a trailing slash."""
    if not path:
        return "/"
    cleaned = posixpath.normpath("/" + path.lstrip("/"))
    return cleaned + "/" if path.endswith("/") and cleaned != "/" else cleaned


def unescape(path: str) -> str:
    return unquote(path, "latin-1")


def segments(path: str) -> tuple[str, ...]:
    """Split a normalized URL path into segments, and unescape each segment.

    An escaped slash is not a separator.
    """
    return tuple(unescape(part) for part in path.split("/")[1:])


def redirect_location(path: str, query: str) -> str:
    """Return the URL to redirect to when a request path has dot segments or repeated slashes.

    ``path`` is already escaped. It is escaped a second time, because Go's ServeMux does the same.
    """
    url = escape(path) + ("?" + query if query else "")
    return "".join(c if ord(c) < 0x80 else f"%{ord(c):02x}" for c in url)


def escape_html(text: str) -> str:
    return "".join(_HTML.get(c, c) for c in text)


def query_values(query: str, name: str) -> list[str]:
    """Return all values of a query parameter, in order. Pairs that Go cannot parse are skipped."""
    found = []
    for pair in query.split("&"):
        key, _, value = pair.partition("=")
        if pair and ";" not in pair and not _BAD_ESCAPE.search(pair) and unquote_plus(key) == name:
            found.append(unquote_plus(value))
    return found
