"""Issues and verifies JSON Web Tokens (JWT) for authentication.

A token contains the user name and the auth revision, so the server does not need to remember the tokens it issues.

The claims are the same as etcd's: ``username``, ``revision`` and ``exp`` (docs/protocol/auth.md#jwt). Each token is
verified once and its claims are cached, because verifying a public-key signature would cost more than the request.
"""

from __future__ import annotations

import json
import re
from base64 import urlsafe_b64decode, urlsafe_b64encode
from collections.abc import Callable
from math import floor, inf, isfinite
from typing import Any, Final

from pyetcd.errors import VerifyOnly
from pyetcd.state.auth.caller_identity import Caller
from pyetcd.state.auth.jwt_keys import Signer

MAX_CACHED_TOKENS: Final = 4096
_SEGMENT: Final = re.compile(rb"[A-Za-z0-9_-]*")
_MASK64: Final = (1 << 64) - 1


class JWTTokens:
    """Issues and verifies JSON Web Tokens with a single signing key and signing algorithm.

    Args:
        ttl: Seconds for which a token is valid.
        wall_clock: A function that returns the current Unix time.
    """

    def __init__(self, method: str, signer: Signer, ttl: float, wall_clock: Callable[[], float]) -> None:
        self._method = method
        self._signer = signer
        self._ttl = ttl
        self._wall_clock = wall_clock
        self._known: dict[bytes, tuple[Caller, float, float]] = {}

    def enable(self) -> None:
        """Do nothing. A JWT is validated from its own contents, so this provider has no state to set up."""

    def disable(self) -> None:
        """Do nothing, because this provider stores no tokens to invalidate.

        A JWT becomes outdated when the auth revision advances past the revision that is stored in the token.
        """

    def prefix(self) -> str:
        return ""

    def invalidate_user(self, username: str) -> None:
        """Do nothing, because this provider stores no tokens to invalidate.

        Deleting a user or changing a password increments the auth revision, which already makes every existing token
        outdated.
        """

    def assign(self, username: str, revision: int, prefix: str, index: int) -> str:
        if not self._signer.can_sign:
            raise VerifyOnly
        claims = {"exp": floor(self._wall_clock() + self._ttl), "revision": revision, "username": username}
        data = encode({"alg": self._method, "typ": "JWT"}) + b"." + encode(claims)
        return (data + b"." + to_base64(self._signer.sign(data))).decode()

    def find(self, token: bytes, revision: int) -> Caller | None:
        known = self._known.get(token)
        if known is None:
            known = self._verify(token)
            if known is None:
                return None
            if len(self._known) >= MAX_CACHED_TOKENS:
                self._known.clear()
            self._known[token] = known
        caller, since, until = known
        if since <= self._wall_clock() < until:
            return caller
        self._known.pop(token, None)
        return None

    def _verify(self, token: bytes) -> tuple[Caller, float, float] | None:
        """Verify a token, and return its user and the start and end of its validity period.

        Return None if the token is malformed or has an invalid signature.
        """
        parts = token.split(b".")
        if len(parts) != 3:
            return None
        header, claims, signature = decode(parts[0]), decode(parts[1]), from_base64(parts[2])
        if header is None or claims is None or signature is None or header.get("alg") != self._method:
            return None
        if not self._signer.verify(b".".join(parts[:2]), signature):
            return None
        return read_claims(claims)


def read_claims(claims: dict[str, Any]) -> tuple[Caller, float, float] | None:
    """Return the caller and the validity period (start and end, in Unix time) from the claims of a verified token.

    Return None if a required claim is missing or if a claim has the wrong type.
    """
    username, revision = claims.get("username"), number(claims.get("revision"))
    since, until = number(claims.get("nbf", 0)), number(claims.get("exp", 0))
    if not isinstance(username, str) or revision is None or since is None or until is None:
        return None
    # A time of 0 means that the claim is not set.
    return Caller(username, int(revision) & _MASK64), floor(since) if since else -inf, floor(until) if until else inf


def number(value: object) -> float | None:
    """Return ``value`` if it is a finite JSON number, and otherwise None."""
    if isinstance(value, bool) or not isinstance(value, (int, float)) or not isfinite(value):
        return None
    return value


def encode(value: dict[str, Any]) -> bytes:
    return to_base64(json.dumps(value, separators=(",", ":"), ensure_ascii=False).encode())


def decode(segment: bytes) -> dict[str, Any] | None:
    """Decode a base64 segment of a token as a JSON object. Return None if the segment is not a JSON object."""
    data = from_base64(segment)
    try:
        value = json.loads(data) if data is not None else None
    except (ValueError, RecursionError):
        return None
    return value if isinstance(value, dict) else None


def to_base64(data: bytes) -> bytes:
    return urlsafe_b64encode(data).rstrip(b"=")


def from_base64(segment: bytes) -> bytes | None:
    """Decode URL-safe base64 without padding. Return None for anything else."""
    if _SEGMENT.fullmatch(segment) is None or len(segment) % 4 == 1:
        return None
    return urlsafe_b64decode(segment + b"=" * (-len(segment) % 4))
