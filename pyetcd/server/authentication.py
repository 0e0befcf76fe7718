"""Creates the token provider and the auth store from the value of ``--auth-token``."""

from __future__ import annotations

import os
import time
from collections.abc import Callable

from pyetcd.go_compat.flag_values import ValueSyntaxError, duration_nanoseconds
from pyetcd.state.auth.jwt_keys import BadTokenOptions, create_signer
from pyetcd.state.auth.jwt_tokens import JWTTokens
from pyetcd.state.auth.store import AuthStore
from pyetcd.state.auth.tokens import NoTokens, SimpleTokens, TokenProvider
from pyetcd.state.mvcc.backend import Backend

INVALID_OPTIONS = "auth: invalid auth options"
JWT_OPTIONS = frozenset(("sign-method", "pub-key", "priv-key", "ttl"))
DEFAULT_JWT_TTL = 300.0


def open_auth(token: str, simple_ttl: float, backend: Backend, now: Callable[[], float]) -> AuthStore:
    """Load and return the auth store of ``backend``.

    ``token`` is the value of --auth-token. Raises BadTokenOptions if that value is invalid, or names a key file that
    cannot be used.
    """
    auth = AuthStore(backend, token_provider(token, simple_ttl, now))
    auth.load()
    return auth


def token_provider(text: str, simple_ttl: float, now: Callable[[], float]) -> TokenProvider:
    """Return the token provider that ``text``, the value of --auth-token, describes.

    ``simple_ttl`` is the value of --auth-token-ttl in seconds. It applies only to simple tokens, because JWTs have
    their own ``ttl`` option.

    Raises BadTokenOptions if the token type is unknown, an option is invalid, or a JWT key is missing or unusable.
    """
    kind, options = split(text)
    if kind == "simple":
        return SimpleTokens(simple_ttl, now, os.urandom)
    if kind == "jwt":
        return signed_tokens(options)
    if kind == "":
        return NoTokens()
    raise BadTokenOptions(INVALID_OPTIONS)


def split(text: str) -> tuple[str, dict[str, str]]:
    """Split the value of --auth-token into the token type and its options.

    Each option must have the form name=value and appear only once.
    """
    kind, *pairs = text.split(",")
    options: dict[str, str] = {}
    for pair in pairs:
        parts = pair.split("=")
        if len(parts) != 2 or parts[0] in options:
            raise BadTokenOptions(INVALID_OPTIONS)
        options[parts[0]] = parts[1]
    return kind, options


def signed_tokens(options: dict[str, str]) -> JWTTokens:
    """Return a JWT provider for the options ``sign-method`` (required), ``pub-key``, ``priv-key`` and ``ttl``.

    Other options are ignored.
    """
    try:
        ttl = duration_nanoseconds(options["ttl"]) / 1e9 if options.get("ttl") else DEFAULT_JWT_TTL
        public, private = (contents(options.get(name, "")) for name in ("pub-key", "priv-key"))
    except (ValueSyntaxError, OSError) as error:
        raise BadTokenOptions(f"{INVALID_OPTIONS}: {error}") from None
    method = options.get("sign-method", "")
    return JWTTokens(method, create_signer(method, public, private), ttl, time.time)


def contents(path: str) -> bytes:
    """Return the contents of a key file, or empty bytes if ``path`` is empty."""
    if not path:
        return b""
    with open(path, "rb") as file:
        return file.read()
