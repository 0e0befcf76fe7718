"""Hashes and verifies passwords with bcrypt.

Each call takes tens of milliseconds, so call these functions on a worker thread.

The format is etcd's: ``$2a$``, a two-digit cost, 22 characters of salt and 31 characters of hash.
"""

from __future__ import annotations

import base64
import binascii
from typing import Any, Final

from pyetcd.errors import NoPasswordUser, PasswordTooLong

MIN_COST: Final = 4
MAX_COST: Final = 31
DEFAULT_COST: Final = 10
MAX_PASSWORD_BYTES: Final = 72
SALT_BYTES: Final = 16

_STANDARD: Final = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/"
_BCRYPT: Final = b"./ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789"
_TO_BCRYPT: Final = bytes.maketrans(_STANDARD, _BCRYPT)


def allowed_cost(cost: int) -> int:
    """Return the bcrypt cost to use. As in etcd, a cost outside the range 4 to 31 is replaced with 10."""
    return cost if MIN_COST <= cost <= MAX_COST else DEFAULT_COST


def hash_password(password: bytes, cost: int, salt: bytes) -> bytes:
    """Return the bcrypt hash of a password. ``salt`` must be 16 random bytes.

    Raises PasswordTooLong if the password exceeds bcrypt's limit of 72 bytes.
    """
    import bcrypt

    if len(password) > MAX_PASSWORD_BYTES:
        raise PasswordTooLong
    text = base64.b64encode(salt).rstrip(b"=").translate(_TO_BCRYPT)
    return bcrypt.hashpw(password, b"$2a$%02d$" % cost + text)


def verify_password(password: bytes, stored: bytes) -> bool:
    """Return whether ``password`` matches the hash ``stored``. Return False if ``stored`` is not a bcrypt hash.

    As in Go, only the first 72 bytes of ``password`` are compared, because bcrypt uses at most 72 bytes.
    """
    import bcrypt

    try:
        return bcrypt.checkpw(password[:MAX_PASSWORD_BYTES], stored)
    except ValueError:
        return False


def hash_from_request(r: Any) -> bytes:
    """Return the bcrypt hash from the base64 field ``hashedPassword`` of an add-user or change-password request.

    Raises NoPasswordUser if the field is not valid base64, as in etcd. Raises LookupError if the request has only a
    plaintext password. Only etcd versions before 3.5 wrote such requests to the Raft log.
    """
    if r.password and not r.hashedPassword:
        # Hashing the password here is not possible. Each member would choose its own random salt, so the members would
        # store different hashes.
        raise LookupError(
            "cannot apply a Raft log entry with an unhashed password. etcd wrote such entries before version 3.5"
        )
    text = r.hashedPassword.replace("\r", "").replace("\n", "")
    try:
        return base64.b64decode(text, validate=True)
    except (binascii.Error, ValueError):
        raise NoPasswordUser from None
