"""Remove passwords and tokens from gRPC messages before the messages are saved in a traffic recording."""

from __future__ import annotations

from typing import Final

from google.protobuf.message import DecodeError

from .recorded_rpcs import METHODS

REDACTED: Final = "*"
"""Replaces a password, a password hash or a token. An empty field stays empty, because etcd treats it differently."""
REDACTED_LONG: Final = REDACTED * 73
"""Replaces a password that exceeds bcrypt's limit of 72 bytes, which only some etcd versions accept."""
_SECRET_FIELDS: Final = ("password", "hashedPassword", "token")
_WITH_SECRETS: Final = {f"/etcdserverpb.Auth/{name}" for name in ("Authenticate", "UserAdd", "UserChangePassword")}
_SNAPSHOT: Final = "/etcdserverpb.Maintenance/Snapshot"
_FIXED_ERRORS: Final = ("etcdserver: ", "auth: ", "bcrypt: ", "context ")


def needs_redaction(path: str) -> bool:
    """Return whether the messages of the RPC ``path`` can contain secrets. The result is True for an unknown RPC."""
    return path in _WITH_SECRETS or path == _SNAPSHOT or path not in METHODS


def redact(path: str, body: bytes, *, is_response: bool) -> bytes:
    """Return the encoded message ``body`` with its passwords and tokens replaced by a placeholder.

    The argument ``path`` is the gRPC method path. The caller must first check that ``needs_redaction(path)`` is true.

    Return b"" for a malformed message, for a message of the Snapshot RPC, and for a message of an unknown RPC.
    """
    if path not in _WITH_SECRETS:
        return b""
    method = METHODS[path]
    try:
        message = (method.response if is_response else method.request).FromString(body)
    except (DecodeError, UnicodeError):
        return b""
    message.DiscardUnknownFields()
    for name in _SECRET_FIELDS:
        if secret := getattr(message, name, ""):
            is_long = name == "password" and len(secret.encode()) >= len(REDACTED_LONG)
            setattr(message, name, REDACTED_LONG if is_long else REDACTED)
    redacted: bytes = message.SerializeToString()
    return redacted


def redact_error(path: str, error: str) -> str:
    """Return the gRPC status message ``error``, or a placeholder if the message could contain a password."""
    # An error about a malformed request can quote the password in that request.
    return REDACTED if error and path in _WITH_SECRETS and not error.startswith(_FIXED_ERRORS) else error
