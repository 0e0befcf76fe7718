"""The caller, which is the user that a token or a certificate identifies. Log entries store the caller."""

from __future__ import annotations

from typing import Final, NamedTuple


class Caller(NamedTuple):
    """A user and the auth revision at which the user was authenticated (etcd's AuthInfo).

    The revision is 0 if the request had no token or certificate.
    """

    username: str
    revision: int


ANONYMOUS: Final = Caller("", 0)
